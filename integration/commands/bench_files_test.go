package commands

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"testing"
	"testing/fstest"
)

const filesPerDirectory = 50

// sourceFiles returns files of text below dir, with about so many bytes in all. They compress to about a half, and are
// the same in each run.
func sourceFiles(dir string, count, size int) fstest.MapFS {
	var seed [32]byte
	copy(seed[:], dir)
	random := rand.New(rand.NewChaCha8(seed))

	words := make([]string, 4096)
	for i := range words {
		words[i] = fmt.Sprintf("%x ", random.Uint32()>>random.IntN(24))
	}

	files := fstest.MapFS{}
	for i := range count {
		var text []byte
		for length := 1 + random.IntN(2*size/count); len(text) < length; {
			text = append(text, words[random.IntN(1+random.IntN(len(words)))]...)
			if random.IntN(8) == 0 {
				text = append(text, '\n')
			}
		}
		addFile(files, path.Join(dir, fmt.Sprintf("dir%d/file%d.txt", i/filesPerDirectory, i)), text)
	}
	return files
}

func smallFileCount() int { return sized(20000, 500) }

// smallFiles returns the many small files that are copied and restored.
func smallFiles(dir string) fstest.MapFS {
	return sourceFiles(dir, smallFileCount(), 1400*smallFileCount())
}

// randomFile returns one file below dir that does not compress.
func randomFile(dir string, size int) fstest.MapFS {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails

	files := fstest.MapFS{}
	addFile(files, path.Join(dir, "random"), data)
	return files
}

// addFile adds a file with its directories, which would otherwise be read-only.
func addFile(files fstest.MapFS, name string, data []byte) {
	files[name] = &fstest.MapFile{Data: data, Mode: 0o644}
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		files[dir] = &fstest.MapFile{Mode: fs.ModeDir | 0o755}
	}
}

func tarOf(b *testing.B, files fs.FS) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	check(b, w.AddFS(files))
	check(b, w.Close())
	return archive.Bytes()
}

// wantArchive fails unless the regular files of the tar archive at a path are exactly those of want.
func (c *candidate) wantArchive(b *testing.B, archive string, want fstest.MapFS) {
	b.Helper()
	f, err := os.Open(archive)
	check(b, err)
	defer f.Close()

	found := map[string]bool{}
	for r := tar.NewReader(f); ; {
		header, err := r.Next()
		if err == io.EOF {
			break
		}
		check(b, err)
		if header.Typeflag != tar.TypeReg {
			continue
		}

		name := path.Clean(header.Name)
		data, err := io.ReadAll(r)
		check(b, err)
		if want[name] == nil || !bytes.Equal(data, want[name].Data) {
			b.Fatalf("%s: the copy has %s with %d bytes, which is none of the original files", c.name, name, len(data))
		}
		found[name] = true
	}

	for name, file := range want {
		if file.Mode.IsRegular() && !found[name] {
			b.Fatalf("%s: the copy lacks %s", c.name, name)
		}
	}
}
