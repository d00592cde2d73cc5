package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLicences(t *testing.T) {
	for _, c := range []struct{ name, files, want string }{
		{"a licence", "LICENSE README.md license.go", "LICENSE"},
		{"several, with notices", "COPYING.txt LICENSE-MIT NOTICE PATENTS", "COPYING.txt LICENSE-MIT NOTICE PATENTS"},
		{"of linked packages only", "LICENSE a/LICENSE a/b/licence.md c/LICENSE", "LICENSE a/LICENSE a/b/licence.md"},
		{"none", "README.md", ""},
		{"only a notice", "NOTICE", ""},
		{"only that of a package", "a/b/LICENSE", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			root, want := t.TempDir(), ""
			for _, dir := range []string{"a/b", "c"} {
				if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			for name := range strings.FieldsSeq(c.files) {
				if err := os.WriteFile(filepath.Join(root, name), []byte("text of "+name), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			for name := range strings.FieldsSeq(c.want) {
				want += "==== example.org/m v1.0.0: " + name + "\n\ntext of " + name + "\n"
			}
			got, err := licences("example.org/m v1.0.0", root, []string{root + "/a/b", root + "-other"})
			if string(got) != want || (err != nil) != (want == "") {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
		})
	}
}
