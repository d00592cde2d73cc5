package upgrade

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/integration/releasedtest"
	"github.com/meshswarm/meshswarm/internal/skiptest"
	"github.com/meshswarm/meshswarm/raft/state"
)

// release is a version that users have.
type release releasedtest.Release

// shown returns what `node ls` shows as the version of the release's nodes. Those of 0.1 do not report it.
func (r release) shown() string {
	if r.Level == 1 {
		return "older"
	}
	if r.Level < state.Level {
		return r.Version + " (older)"
	}
	return r.Version
}

// program returns the path of the release's program.
func (r release) program(t *testing.T) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("bin", "released", r.Commit, "meshswarm"))
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		skiptest.Lacks(t, "no program of %s (scripts/released.sh builds it): %v", r.Version, err)
	}
	return path
}
