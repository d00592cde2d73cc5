package server

import (
	"io"
	"path"
	"regexp"
	"strings"
	"testing"
)

// TestPageSize: all files together are below 100 KB as the server sends them.
func TestPageSize(t *testing.T) {
	v := start(t, newManager(t, "one"))
	files, err := loadAssets()
	if err != nil {
		t.Fatal(err)
	}
	var total int64
	for name := range files {
		r := v.do("GET", name, "", "Accept-Encoding", "gzip")
		n, err := io.Copy(io.Discard, r.Body)
		if err != nil || r.StatusCode != 200 || !strings.Contains(r.Header.Get("Content-Type"), "/") {
			t.Errorf("%s: %s, type %q: %v", name, r.Status, r.Header.Get("Content-Type"), err)
		}
		total += n
	}
	t.Logf("%d files, %d bytes", len(files), total)
	if total == 0 || total >= 100_000 {
		t.Errorf("the page has %d bytes", total)
	}
}

// TestPageIsSelfContained: every file that the page names is in the program, and the policy has no exception.
func TestPageIsSelfContained(t *testing.T) {
	files, err := loadAssets()
	if err != nil {
		t.Fatal(err)
	}
	reference := regexp.MustCompile(`(?:\bfrom ?|\bimport\(| src=|<link [^>]*href=)['"]([\w./:@-]+)['"]`)
	found := 0
	for name, file := range files {
		for _, m := range reference.FindAllSubmatch(file.plain, -1) {
			found++
			to := string(m[1])
			if files[path.Join(path.Dir(name), to)].plain == nil && files["/"+to].plain == nil {
				t.Errorf("%s needs %s", name, to)
			}
		}
	}
	if found < 50 {
		t.Errorf("found only %d references", found)
	}
	if strings.Contains(policy, "unsafe") || strings.Contains(policy, "*") {
		t.Errorf("the policy has an exception: %s", policy)
	}
}
