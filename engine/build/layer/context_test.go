package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"
)

func TestContexts(t *testing.T) {
	dir, secret := t.TempDir(), ""
	data := archived(t, "secret =value", "named:a =named", "d/Dockerfile =FROM", "link ->/d/../../d/Dockerfile",
		"host ->/etc/passwd", "up ->../..", "up/x =inside", "\xff =bytes")
	all, err := ReadContexts(t.Context(), bytes.NewReader(data), dir, func(h *tar.Header, r io.Reader) (
		name string, taken bool, err error,
	) {
		if h.Name == "secret" {
			value, err := io.ReadAll(r)
			secret = string(value)
			return "", true, err
		}
		if before, after, ok := strings.Cut(h.Name, ":"); ok {
			name, h.Name = before, after
		}
		return name, false, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer all[""].Close()
	for name, want := range map[string]string{
		"link": "FROM", "x": "inside", "\xff": "bytes", "host": "", "secret": "", "a": "", "d": "",
	} {
		if got, err := fs.ReadFile(all[""], name); string(got) != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if got, _ := fs.ReadFile(all["named"], "a"); string(got) != "named" || secret != "value" {
		t.Errorf("the named context has %q, the secret is %q", got, secret)
	}
	kept, _ := io.ReadAll(io.NewSectionReader(all[""].spool.data, 0, 1000))
	if left, _ := os.ReadDir(dir); len(left) > 0 || bytes.Contains(kept, []byte(secret)) {
		t.Errorf("on the disk: %v, %q", left, kept)
	}
}

func TestContextRefused(t *testing.T) {
	for want, data := range map[string][]byte{
		"leads out of the archive": archived(t, "a/../../b"),
		"no earlier file":          archived(t, "a =>../../etc/passwd"),
		"not a directory":          archived(t, "a", "a/b"),
		"too long":                 archived(t, strings.Repeat("a/", 2048)+"b"),
		"too many levels":          archived(t, "a ->a", "a/b"),
		"unexpected EOF":           archived(t, "a =content")[:515],
		"invalid tar header":       bytes.Repeat([]byte("FROM scratch\n"), 100),
	} {
		_, err := ReadContexts(t.Context(), bytes.NewReader(data), t.TempDir(), oneContext)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestLimits(t *testing.T) {
	for want, almostFull := range map[string]func(*spool){
		"the limit is 2GiB":         func(s *spool) { s.size = maxContext - 3 },
		"the limit is 500000 files": func(s *spool) { s.entries = maxEntries - 2 }, // the directory counts
		"128MiB of paths":           func(s *spool) { s.text = maxText - 4 },       // whole paths count
	} {
		s, err := newSpool(t.TempDir(), maxContext)
		if err != nil {
			t.Fatal(err)
		}
		almostFull(s)
		root := newDirectory()
		err = s.read(t.Context(), bytes.NewReader(archived(t, "a =12", "d/b =34")),
			func(h *tar.Header, r io.Reader) error { return s.insert(root, h, r) })
		s.file.Close()
		if err == nil || !strings.Contains(err.Error(), want) || root.children["a"] == nil {
			t.Errorf("got %v, want %q for the second file", err, want)
		}
	}
}

func TestIgnore(t *testing.T) {
	c := contextOf(t, "a", "b.log", "d/ 700", "d/keep", "d/drop", "e/f")
	if err := c.Ignore([]string{"*.log", "d", "e", "!d/keep"}); err != nil {
		t.Fatal(err)
	}
	if got := written(t, copyOf(". /", c, nil), nil); got != "a; d/ 700; d/keep" {
		t.Errorf("got %s", got)
	}
	if err := c.Ignore([]string{"["}); err == nil {
		t.Error("an invalid pattern is accepted")
	}
}

// FuzzCopy: whatever the context and the paths are, a layer has each name once, clean, and after its directory.
func FuzzCopy(f *testing.F) {
	f.Add(archived(f, "a/b ->../..", "a/b/c =1", "h =>c", "x.tar ="+string(archived(f, "d/e"))), "*", "/a/b/")
	f.Add(archived(f, "a/", "a/b =1", "l ->a"), "l/./b", "/../x")
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, data []byte, source, dest string) {
		all, err := ReadContexts(t.Context(), bytes.NewReader(data), dir, oneContext)
		if err != nil {
			return
		}
		defer all[""].Close()
		var out bytes.Buffer
		c := Copy{Sources: []Source{{FS: all[""], Path: source, Extract: true}}, Dest: dest, Parents: len(dest)%2 == 1}
		if c.Write(t.Context(), &out, nil) != nil {
			return
		}
		seen := map[string]bool{"": true}
		for in := tar.NewReader(&out); ; {
			h, err := in.Next()
			if errors.Is(err, io.EOF) {
				return
			} else if err != nil {
				t.Fatal(err)
			}
			name := strings.TrimSuffix(h.Name, "/")
			parent := name[:strings.LastIndex(name, "/")+1]
			if base := name[len(parent):]; seen[name] || !seen[parent] || base == "." || base == ".." {
				t.Fatalf("the entry %q", h.Name)
			}
			seen[name], seen[h.Name] = true, true
		}
	})
}
