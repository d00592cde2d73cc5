package disk

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/internal/snapshot"
)

// passes records the first byte of each block, and a full stop at the end of each pass.
type passes struct{ text []byte }

func (*passes) Entry(*snapshot.Entry) error { return nil }
func (*passes) Hole(_, _ int64) error       { return nil }

func (p *passes) Block(_ int64, data []byte) error {
	p.text = append(p.text, data[0])
	return nil
}

func (p *passes) End() error {
	p.text = append(p.text, '.')
	return nil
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
		var content []byte
		for c := range slices.Chunk([]byte(step.blocks), 1) {
			content = append(content, bytes.Repeat(c, snapshot.BlockSize)...)
		}
		check(t, os.WriteFile(n.path("data/file"), content, 0o644))
		_, err := s.scanBeside(ctx)
		if check(t, err); string(got.text) != step.want {
			t.Fatalf("after %s the sink has %q, want %q", step.blocks, got.text, step.want)
		}
	}
	if check(t, s.flush(), s.flush()); string(got.text) != "a.b.xyzw.v." {
		t.Errorf("in the end the sink has %q", got.text)
	}
}
