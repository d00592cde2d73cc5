package upgrade

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/skiptest"
)

// release is a version that users have.
type release struct {
	name, commit string
	level        int
	// shown is what `node ls` shows as the version of its nodes.
	shown string
}

var (
	release01 = release{name: "0.1", commit: "ff8506e", level: 1, shown: "older"}
	release02 = release{name: "0.2", commit: "6208dae", level: 2, shown: "0.2.0"}
)

// program returns the path of the release's program.
func (r release) program(t *testing.T) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("bin", "released", r.commit, "meshswarm"))
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		skiptest.Lacks(t, "no program of %s (scripts/released.sh builds it): %v", r.name, err)
	}
	return path
}
