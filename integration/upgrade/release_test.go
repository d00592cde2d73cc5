package upgrade

import (
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/integration/releasedtest"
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
	return releases.Program(t, r.Commit)
}
