package projectfiles

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"testing"
)

// edited returns a saved image in which a file has other content, or comes last if it is new.
func edited(t *testing.T, saved []byte, name, content string) []byte {
	t.Helper()
	var out bytes.Buffer
	in, w, found := tar.NewReader(bytes.NewReader(saved)), tar.NewWriter(&out), false
	for h, err := in.Next(); err == nil; h, err = in.Next() {
		data, _ := io.ReadAll(in)
		if h.Name == name {
			data, found = []byte(content), true
		}
		_ = writeFile(w, h.Name, data) // to memory
	}
	if !found {
		_ = writeFile(w, name, []byte(content))
	}
	return out.Bytes()
}

func TestCopy(t *testing.T) {
	saved := savedImage(t, archiveOf(t, "./ a"))
	errName := errors.New("another name")
	check := func(name string) error {
		if name != Repository+":1" {
			return errName
		}
		return nil
	}
	manifest := func(text string) []byte { return edited(t, saved, "manifest.json", text) }
	for name, c := range map[string]struct {
		in   []byte
		want error
	}{
		"as saved":       {saved, nil},
		"with an index":  {edited(t, saved, "index.json", `{"manifests":[]}`), nil},
		"other layers":   {manifest(`[{"RepoTags":["meshswarm/files:1"],"Layers":["../x"]}]`), nil},
		"another name":   {manifest(`[{"RepoTags":["postgres:15"]}]`), errName},
		"two names":      {manifest(`[{"RepoTags":["meshswarm/files:1","postgres:15"]}]`), ErrOtherImage},
		"two images":     {manifest(`[{"RepoTags":["meshswarm/files:1"]},{}]`), ErrOtherImage},
		"another layer":  {edited(t, saved, layerName, string(archiveOf(t, "bin/"))), ErrOtherImage},
		"not an archive": {[]byte("text"), ErrOtherImage},
	} {
		var out bytes.Buffer
		err := Copy(&out, bytes.NewReader(c.in), "", check)
		if !errors.Is(err, c.want) || bytes.Equal(out.Bytes(), saved) != (err == nil) {
			t.Errorf("%s: %v, want %v; %d of %d bytes", name, err, c.want, out.Len(), len(saved))
		}
		if err != nil && bytes.Contains(out.Bytes(), []byte("manifest.json")) {
			t.Errorf("%s: a refused image has a manifest", name)
		}
	}
}

func FuzzCopy(f *testing.F) {
	f.Add(savedImage(f, archiveOf(f, "./ a")))
	f.Fuzz(func(t *testing.T, data []byte) {
		var out bytes.Buffer
		if Copy(&out, bytes.NewReader(data), "", func(string) error { return nil }) != nil {
			return
		}
		if _, err := FindArchive(&out); err != nil {
			t.Error(err)
		}
	})
}
