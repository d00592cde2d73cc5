package disk

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
)

// passes records the first byte of each block, a dash for each hole, and a full stop at the end of each pass.
type passes struct{ text []byte }

func (*passes) Entry(*snapshot.Entry) error { return nil }

func (p *passes) Hole(_, _ int64) error {
	p.text = append(p.text, '-')
	return nil
}

func (p *passes) Block(_ int64, data []byte) error {
	p.text = append(p.text, data[0])
	return nil
}

func (p *passes) End() error {
	p.text = append(p.text, '.')
	return nil
}

// writeBlocks writes a file with a block for each letter.
func (n *testNode) writeBlocks(name, letters string) {
	var content []byte
	for c := range slices.Chunk([]byte(letters), 1) {
		content = append(content, bytes.Repeat(c, snapshot.BlockSize)...)
	}
	check(n.t, os.WriteFile(n.path(name), content, 0o644))
}

// The sink gets each pass once, whole and in order, whether it fits the spool or not.
func TestSpool(t *testing.T) {
	t.Parallel()
	n, ctx, got := newTestNode(t).with(nil), t.Context(), &passes{}
	p, _, err := n.read(ctx, data)
	check(t, err)
	defer p.close()
	s, err := newSpool(p, got)
	check(t, err)
	defer s.close()
	s.limit = 7 * snapshot.BlockSize / 2
	for _, step := range []struct{ blocks, want string }{
		{"a", ""}, {"ab", ""}, {"xyzw", "a.b.xyzw."}, {"xyvw", "a.b.xyzw."},
	} {
		n.writeBlocks("data/file", step.blocks)
		_, err := s.scanBeside(ctx, copier.Request{})
		check(t, err)
		if string(got.text) != step.want {
			t.Fatalf("after %s the sink has %q, want %q", step.blocks, got.text, step.want)
		}
	}
	check(t, s.flush(), s.flush())
	if string(got.text) != "a.b.xyzw.v." {
		t.Errorf("in the end the sink has %q", got.text)
	}
}

// A block that a later pass in the spool sets reaches the sink only as that pass has it.
func TestSpoolLeavesOutReplacedBlocks(t *testing.T) {
	t.Parallel()
	n, ctx, got := newTestNode(t).with(nil), t.Context(), &passes{}
	p, _, err := n.read(ctx, data)
	check(t, err)
	defer p.close()
	s, err := newSpool(p, got)
	check(t, err)
	defer s.close()
	n.writeBlocks("data/other", "OP")
	for _, step := range []struct {
		passes []string
		want   string
	}{
		{[]string{"abc", "dec", "fec"}, "--cOP.-e.f."},
		{[]string{"gec"}, "g."},
		{[]string{"hic", "jic"}, "-i.j."},
	} {
		got.text = nil
		for _, blocks := range step.passes {
			n.writeBlocks("data/file", blocks)
			_, err := s.scanBeside(ctx, copier.Request{})
			check(t, err)
		}
		check(t, s.flush())
		if string(got.text) != step.want {
			t.Errorf("after %q the sink has %q, want %q", step.passes, got.text, step.want)
		}
	}
}
