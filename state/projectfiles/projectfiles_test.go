package projectfiles

import (
	"archive/tar"
	"bytes"
	"io"
	"io/fs"
	"path"
	"strings"
	"testing"
)

// archiveOf returns an archive of files, directories (NAME/), links (NAME@) and devices (NAME#).
func archiveOf(tb testing.TB, names string) []byte {
	tb.Helper()
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for name := range strings.FieldsSeq(names) {
		h := &tar.Header{Name: name}
		if link, ok := strings.CutSuffix(name, "@"); ok {
			h.Typeflag, h.Name, h.Linkname = tar.TypeSymlink, link, "/etc"
		}
		if device, ok := strings.CutSuffix(name, "#"); ok {
			h.Typeflag, h.Name = tar.TypeChar, device
		}
		if err := w.WriteHeader(h); err != nil {
			tb.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		tb.Fatal(err)
	}
	return data.Bytes()
}

var archives = map[string]bool{
	".": true, "./ a b/ b/c": true, "./ a@": true,
	"": false, "a": false, ". a": false, "./ a a": false, "./ a/b": false, "./ ../a": false, "./ /a": false,
	".@": false, "./ a@ a/b": false, "./ a#": false,
}

func TestWalk(t *testing.T) {
	for names, valid := range archives {
		err := Walk(bytes.NewReader(archiveOf(t, names)), MaxSize, func(*tar.Header, io.Reader) error { return nil })
		if (err == nil) != valid {
			t.Errorf("%q: %v", names, err)
		}
	}
}

//test:tags fuzzed
func FuzzWalk(f *testing.F) {
	for names := range archives {
		f.Add(archiveOf(f, names))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		types := map[string]byte{}
		left := int64(len(data))
		_ = Walk(bytes.NewReader(data), left, func(h *tar.Header, _ io.Reader) error {
			left -= h.Size
			inDirectory := h.Name == "." || types[path.Dir(h.Name)] == tar.TypeDir
			if !fs.ValidPath(h.Name) || !inDirectory || left < 0 {
				t.Errorf("entry %q, with %d bytes", h.Name, h.Size)
			}
			types[h.Name] = h.Typeflag
			return nil
		})
	})
}

func savedImage(tb testing.TB, archive []byte) []byte {
	tb.Helper()
	var saved bytes.Buffer
	image := Image{Name: Repository + ":1", Size: int64(len(archive)), Write: func(w io.Writer) error {
		_, err := w.Write(archive)
		return err
	}}
	if err := image.Save(&saved); err != nil {
		tb.Fatal(err)
	}
	return saved.Bytes()
}

func TestImageHoldsItsArchive(t *testing.T) {
	want := archiveOf(t, "./ a b/")
	found, err := FindArchive(bytes.NewReader(savedImage(t, want)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(found); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d bytes, want %d: %v", len(got), len(want), err)
	}
	if _, err := FindArchive(bytes.NewReader(want)); err == nil {
		t.Error("found an archive in what is no image")
	}
}

func FuzzLarge(f *testing.F) {
	f.Add(savedImage(f, archiveOf(f, "./")))
	f.Add([]byte(`{"Image":"i","Secret":{".env":"QQ=="}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if large, err := ParseLarge(data); err == nil && large != nil && large.Image == "" {
			t.Error("a large archive without an image")
		}
		if found, err := FindArchive(bytes.NewReader(data)); (found == nil) == (err == nil) {
			t.Errorf("%v, %v", found, err)
		}
	})
}
