package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestUnchangedStubs(t *testing.T) {
	dir := tar.Header{Typeflag: tar.TypeDir, Mode: 0o755}
	whiteout := upperFile{header: tar.Header{Typeflag: tar.TypeChar}}
	for name, c := range map[string]struct {
		stub Stub
		file upperFile
		want bool
	}{
		"copied for a mount":       {Stub{Mode: 0o755}, upperFile{header: dir}, true},
		"with another mode":        {Stub{Mode: 0o700}, upperFile{header: dir}, false},
		"removed and made again":   {Stub{Mode: 0o755}, upperFile{header: dir, opaque: true}, false},
		"replaced with a file":     {Stub{Mode: 0o755}, upperFile{header: tar.Header{Mode: 0o755}}, false},
		"removed":                  {Stub{}, whiteout, false},
		"hidden":                   {Stub{Mode: NoMode, Absent: true}, whiteout, true},
		"hidden, and made":         {Stub{Mode: NoMode, Absent: true}, upperFile{header: dir, opaque: true}, false},
		"hidden, made for a mount": {Stub{Mode: 0o755, Absent: true}, upperFile{header: dir, opaque: true}, true},
	} {
		if got := c.stub.unchanged(&c.file); got != c.want {
			t.Errorf("%s: unchanged is %v", name, got)
		}
	}
}

func TestUpperLimit(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "upper.tar"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := tar.NewWriter(f)
	for i := range 3 {
		err = errors.Join(err, w.WriteHeader(&tar.Header{Name: fmt.Sprint(i)}))
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	for memory, fits := range map[int]bool{3 * fileCost: false, 4 * fileCost: true} {
		_, _ = f.Seek(0, io.SeekStart)
		if _, err := readUpper(f, memory); (err == nil) != fits {
			t.Errorf("in %d bytes: %v", memory, err)
		}
	}
}
