package snapshot

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// metered is a backend that counts the bytes that are read.
type metered struct {
	backend
	bytes *atomic.Int64
}

func (m metered) get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	m.bytes.Add(length)
	return m.backend.get(ctx, name, offset, length)
}

func TestExtract(t *testing.T) {
	m := database(1, 2, 3, 4)
	for _, e := range []Entry{
		{Path: "v/a", Type: File, Size: 1}, {Path: "v/d", Type: Dir}, {Path: "v/d/e", Type: Dir},
		{Path: "v/d/e/f", Type: File, Size: 2}, {Path: "v/d/g", Type: HardLink, Link: "v/a"},
		{Path: "v/d/h", Type: HardLink, Link: "v/a"}, {Path: "v/d/i", Type: HardLink, Link: "v/d/e/f"},
		{Path: "v/d.txt", Type: File}, {Path: "v/z", Type: File, Size: 3},
	} {
		m.Entry(&e)
		if e.Size > 0 {
			m.Block(0, []byte("123")[:e.Size])
		}
	}
	dir, fetched := t.TempDir(), new(atomic.Int64)
	id := commit(t, OpenDir(dir, "set"), m, header(1, noon)).ID
	r := OpenDir(dir, "set")
	r.backend = metered{r.backend, fetched}
	for how, read := range map[string]func(Sink) error{
		"restored": func(sink Sink) error { return Restore(t.Context(), r, id, nil, sink) },
		"streamed": func(sink Sink) error {
			return Restore(t.Context(), OpenDir(dir, "set"), id, nil, struct{ Sink }{sink})
		},
	} {
		for paths, want := range map[string]string{
			"v/z":         "v v/z=123",
			"v/d/e/f v/a": "v v/a=1 v/d v/d/e v/d/e/f=12",
			"v/d v/d/e":   "v v/d v/d/e v/d/e/f=12 v/d/g=1 v/d/h>v/d/g v/d/i>v/d/e/f",
			"v/d/i v/d/h": "v v/d v/d/h=1 v/d/i=12",
		} {
			got := newModel()
			check(t, Extract(strings.Fields(paths), read, got))
			var lines []string
			for _, path := range got.paths() {
				f := got.files[path]
				lines = append(lines, path+map[Type]string{File: "=", HardLink: ">"}[f.Type]+f.Link+string(f.blocks[0]))
			}
			if strings.Join(lines, " ") != want || got.ended != 1 {
				t.Errorf("%s, %s: got %q and %d ends, want %s", how, paths, lines, got.ended, want)
			}
		}
		got := newModel()
		if err := Extract([]string{"v/a", "v/b"}, read, got); !errors.Is(err, ErrNotFound) || got.ended > 0 {
			t.Errorf("%s, a missing path: %v and %d ends", how, err, got.ended)
		}
	}
	var listed []string
	check(t, Restore(t.Context(), r, id, nil, Lister(func(e *Entry) { listed = append(listed, e.Path) })))
	if !slices.Equal(listed, m.paths()) {
		t.Errorf("listed %q", listed)
	}
	if fetched.Load() >= BlockSize {
		t.Errorf("fetched %d bytes, although nothing needs the large file", fetched.Load())
	}

	var archive bytes.Buffer
	whole := func(sink Sink) error { return Restore(t.Context(), r, id, nil, sink) }
	check(t, Extract([]string{"v/d", "v/table"}, whole, NewTarWriter(&archive, "")))
	if !bytes.Contains(archive.Bytes(), noise(4, BlockSize)) {
		t.Error("the archive lacks the large file")
	}
}
