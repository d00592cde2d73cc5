package releaseddatatest

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// entry is a file in an archive.
type entry struct {
	*tar.Header
	Content []byte
}

func entries(t *testing.T, archive io.Reader) (list []entry) {
	t.Helper()
	for files := tar.NewReader(archive); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return list
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(files)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, entry{h, content})
	}
}

// unpack writes the files of a packed directory, which all belong to the caller then. Some file systems refuse
// whiteouts: that error is returned, and all others fail the test.
func unpack(t *testing.T, path, dir string) (incomplete error) {
	t.Helper()
	packed, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer packed.Close()
	plain, err := gzip.NewReader(packed)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries(t, plain) {
		to := filepath.Join(dir, filepath.FromSlash(e.Name))
		mode := e.FileInfo().Mode().Perm()
		switch e.Typeflag {
		case tar.TypeDir:
			err = os.MkdirAll(to, mode)
		case tar.TypeSymlink:
			err = os.Symlink(e.Linkname, to)
		case tar.TypeLink:
			err = os.Link(filepath.Join(dir, e.Linkname), to)
		case tar.TypeChar: // by the command, because this package is also compiled for Windows
			if out, err := exec.Command("mknod", to, "c", "0", "0").CombinedOutput(); err != nil {
				incomplete = fmt.Errorf("%w: %s", err, out)
			}
		default:
			err = os.WriteFile(to, e.Content, mode)
		}
		if err != nil {
			t.Fatalf("unpack %s: %v", path, err)
		}
	}
	return incomplete
}
