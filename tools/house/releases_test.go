package house

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// TestReleasesRecorded: the newest release has all that an earlier one has in testdata/released.
func TestReleasesRecorded(t *testing.T) {
	dirs := map[string]bool{"integration": true}
	for _, s := range sources(t) {
		dirs[s.dir()] = true
	}
	for dir := range dirs {
		for _, name := range unrecorded(os.DirFS(root), dir, releasedtest.Last().Dir()) {
			t.Errorf("%s is missing: see docs/contributing/releases.md", name)
		}
	}
}

// unrecorded returns the files that a package lacks for a release.
func unrecorded(files fs.FS, dir, version string) (missing []string) {
	dir = path.Join(dir, "testdata", "released")
	all, _ := fs.Glob(files, dir+"/*/*") // the pattern is valid
	for _, name := range all {
		name = path.Join(dir, version, path.Base(name))
		if !slices.Contains(all, name) && !slices.Contains(missing, name) {
			missing = append(missing, name)
		}
	}
	return missing
}

func TestReleasesRecordedFindsGaps(t *testing.T) {
	const dir = "a/testdata/released/"
	files := fstest.MapFS{dir + "old/flags": {}, dir + "old/routes": {}, dir + "new/flags": {}, dir + "new/more": {}}
	want := []string{dir + "new/routes"}
	if got := unrecorded(files, "a", "new"); !slices.Equal(got, want) {
		t.Errorf("%q are missing, not %q", got, want)
	}
}

// TestVersion: a program of this tree does not call itself like a release that is recorded.
func TestVersion(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "cmd", "meshswarm", "VERSION"))
	if err != nil {
		t.Fatal(err)
	}
	numbers := func(version string) []int {
		n := make([]int, 3)
		if _, err := fmt.Sscanf(version, "%d.%d.%d", &n[0], &n[1], &n[2]); err != nil {
			t.Fatalf("version %q: %v", version, err)
		}
		return n
	}
	tree, last := strings.TrimSpace(string(text)), releasedtest.Last().Version
	if slices.Compare(numbers(tree), numbers(last)) <= 0 {
		t.Errorf("cmd/meshswarm/VERSION has %s, and %s is released: name the next version", tree, last)
	}
}
