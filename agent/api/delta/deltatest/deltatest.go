// Package deltatest makes projects and their archives, for the tests that count what an upload sends.
package deltatest

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/delta"
)

// Project has the content of files by their paths.
type Project map[string][]byte

// NewProject returns so many files of about size bytes, always the same. They compress to about half.
func NewProject(files, size int) Project {
	random := rand.New(rand.NewPCG(1, 2))
	p := Project{}
	for i := range files {
		var text []byte
		for want := size/2 + random.IntN(size); len(text) < want; {
			text = fmt.Appendf(text, "const v%x = %d;\n", random.Uint32(), random.Uint32())
		}
		p[fmt.Sprintf("src/%d/%d/file%d.js", i%7, i%31, i)] = text
	}
	return p
}

// Edited returns a copy with one more line in the middle of one file.
func (p Project) Edited() Project {
	name := slices.Sorted(maps.Keys(p))[len(p)/2]
	edited := maps.Clone(p)
	edited[name] = slices.Insert(slices.Clone(p[name]), len(p[name])/2, []byte("// edited\n")...)
	return edited
}

// Tar returns the archive of a checkout that began at a time, and wrote a hundred files a second.
func (p Project) Tar(checkout time.Time) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for i, name := range slices.Sorted(maps.Keys(p)) {
		written := checkout.Add(time.Duration(i/100) * time.Second)
		// The headers are valid, and a buffer does not fail.
		_ = w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(p[name])), ModTime: written})
		_, _ = w.Write(p[name])
	}
	_ = w.Close()
	return archive.Bytes()
}

// Checkout writes the files into a directory, with a modification time.
func (p Project) Checkout(t testing.TB, dir string, at time.Time) {
	t.Helper()
	for name, content := range p {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, content, 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, at, at); err != nil {
			t.Fatal(err)
		}
	}
}

// Archive returns some bytes as an archive to send.
func Archive(data []byte) delta.Archive {
	return delta.Archive{Write: func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}}
}
