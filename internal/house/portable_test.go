package house

import (
	"go/build"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestCommandsNeedNoLinux: the commands that only talk to a node use no package of the project, however indirectly,
// that needs golang.org/x/sys/unix outside Linux. The others are in packages with their own entry in rooms.
func TestCommandsNeedNoLinux(t *testing.T) {
	mac := build.Default
	mac.GOOS = "darwin"
	var open []string
	imports := map[string][]string{}
	for _, s := range sources(t) {
		built, err := mac.MatchFile(filepath.Join(root, s.dir()), path.Base(s.path))
		if err != nil {
			t.Fatal(err)
		}
		if built && !s.forTests() {
			imports[s.dir()] = append(imports[s.dir()], s.imports()...)
			if room(s.dir()) == "cmd/internal" && !slices.Contains(open, s.dir()) {
				open = append(open, s.dir())
			}
		}
	}
	if len(open) == 0 {
		t.Fatal("found no commands")
	}
	for i := 0; i < len(open); i++ {
		if slices.Contains(imports[open[i]], "golang.org/x/sys/unix") {
			t.Errorf("%s imports golang.org/x/sys/unix, and commands use it: build that file only for Linux", open[i])
		}
		for _, imported := range imports[open[i]] {
			if dir, ours := strings.CutPrefix(imported, module+"/"); ours && !slices.Contains(open, dir) {
				open = append(open, dir)
			}
		}
	}
}
