package snapshot

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestComparePaths(t *testing.T) {
	walk := []string{"v", "v/a", "v/a/\xff", "v/a\x01", "v/a.b", "v/b", "v-2"}
	if !slices.IsSortedFunc(walk, ComparePaths) {
		t.Errorf("%q is not in order", walk)
	}
}

func TestPassesRoundTrip(t *testing.T) {
	var b bytes.Buffer
	want, got, out, random := newModel(), newModel(), NewEncoder(&b), rand.New(rand.NewPCG(5, 6))
	for range 10 {
		randomPass(t, random, want, out)
	}
	in := bufio.NewReader(&b)
	for range 10 {
		check(t, Decode(in, got))
	}
	wantSame(t, got, want)
	if err := Decode(in, got); err != io.EOF {
		t.Errorf("after the last pass: %v", err)
	}
}

func smallPass(t testing.TB) []byte {
	var b bytes.Buffer
	out := NewEncoder(&b)
	check(t, errors.Join(
		out.Entry(&Entry{Path: "v", Type: Dir, Mode: 0o755, UID: 1, GID: 2, ModTime: noon,
			Xattrs: []Xattr{{"user.a", "b"}}}),
		out.Entry(&Entry{Path: "v/f", Type: File, ModTime: noon.Add(5), Size: 2*BlockSize + 2, Sparse: true}),
		out.Hole(0, 2), out.Block(2, []byte("hi")),
		out.Entry(&Entry{Path: "v/h", Type: HardLink, Link: "v/f"}),
		out.Entry(&Entry{Path: "v/null", Type: CharDevice, Major: 1, Minor: 3}),
		out.Entry(&Entry{Path: "v/x", Type: Removed}), out.End()))
	return b.Bytes()
}

// TestBrokenPassNeverEnds: a pass that is cut off, or has any byte changed, does not reach End.
func TestBrokenPassNeverEnds(t *testing.T) {
	whole := smallPass(t)
	for i := range whole {
		changed := bytes.Clone(whole)
		changed[i] ^= 2
		for _, data := range [][]byte{changed, whole[:max(i, 1)]} {
			m := newModel()
			if err := Decode(bufio.NewReader(bytes.NewReader(data)), m); err == nil || err == io.EOF || m.ended > 0 {
				t.Fatalf("byte %d: %v, and %d ends", i, err, m.ended)
			}
		}
	}
}

// A patch needs a whole block, the pages of its mask, and a sink that can apply it.
func TestPatch(t *testing.T) {
	for name, c := range map[string]struct {
		index int64
		pages int
		sink  Sink
		want  error
	}{
		"valid":         {0, 2, NewEncoder(io.Discard), nil},
		"a page lacks":  {0, 1, NewEncoder(io.Discard), ErrDamaged},
		"a page more":   {0, 3, NewEncoder(io.Discard), ErrDamaged},
		"a short block": {1, 2, NewEncoder(io.Discard), ErrDamaged},
		"another sink":  {0, 2, &checking{t: t}, ErrDamaged},
	} {
		var b bytes.Buffer
		out := NewEncoder(&b)
		check(t, errors.Join(out.Entry(&Entry{Path: "v/f", Type: File, Size: 2*BlockSize - 1}),
			out.Patch(c.index, 0b101, make([]byte, c.pages*PageSize)), out.End()))
		if err := Decode(bufio.NewReader(&b), c.sink); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestCheck(t *testing.T) {
	for _, e := range []Entry{
		{Path: "", Type: Dir}, {Path: "/v", Type: Dir}, {Path: "v/../w", Type: Dir}, {Path: "v//a", Type: Dir},
		{Path: "v/a\x00", Type: Dir}, {Path: "v", Type: Symlink, Link: "/"}, {Path: "v/a", Type: 'q'},
		{Path: "v/a", Type: Dir, Size: 1}, {Path: "v/a", Type: File, Size: -1},
		{Path: "v/a", Type: File, Mode: 0o10000},
		{Path: "v/a", Type: Symlink}, {Path: "v/a", Type: HardLink, Link: "w/a"},
		{Path: "v/a", Type: HardLink, Link: "v/../a"}, {Path: "v/a", Type: Dir, Xattrs: []Xattr{{"a", ""}, {"a", ""}}},
	} {
		if _, err := ParseEntry(AppendEntry(nil, &e)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%+v: %v", e, err)
		}
	}
}

// checking is a Sink that fails the test for what no Sink should get.
type checking struct {
	t     *testing.T
	at    cursor
	calls int
}

func (c *checking) must(err error) error {
	check(c.t, err)
	c.calls++
	if c.calls > 100 {
		return errors.New("enough")
	}
	return nil
}

func (c *checking) Entry(e *Entry) error             { return c.must(c.at.enter(e)) }
func (c *checking) Block(i int64, data []byte) error { return c.must(c.at.block(i, len(data))) }
func (c *checking) Hole(i, count int64) error        { return c.must(c.at.span(i, count)) }
func (c *checking) End() error                       { return nil }

func FuzzDecode(f *testing.F) {
	f.Add(smallPass(f))
	f.Add([]byte(streamMagic + "\x01P\x02\x00\x01Z\x00sums"))
	f.Fuzz(func(t *testing.T, data []byte) { Decode(bufio.NewReader(bytes.NewReader(data)), &checking{t: t}) })
}

//test:tags fuzzed
func FuzzManifest(f *testing.F) {
	var b bytes.Buffer
	out := newItemWriter(&b)
	check(f, errors.Join(out.write(item{entry: &Entry{Path: "v", Type: Dir}}),
		out.write(item{entry: &Entry{Path: "v/f", Type: File, Size: 32}}), out.write(item{}), out.end()))
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		// The zero hash is the list, and a block of the file. The list names the manifest.
		read := func(hashes []Hash, _ opener) (blocks []block, _ error) {
			for _, h := range hashes {
				blocks = append(blocks, block{data: map[Hash][]byte{{}: joinHashes([]Hash{{1}}), {1}: data}[h]})
			}
			return blocks, nil
		}
		h := header(1, noon)
		h.Root = []Hash{{}}
		restore(&h, feed{read: read}, nil, &checking{t: t})
		parseHeader(data)
	})
}
