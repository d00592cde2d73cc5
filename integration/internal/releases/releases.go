// Package releases gives tests the program of the last release, which scripts/release/build-last.sh builds. Of earlier
// releases they read only the recorded data. Package releasedtest lists the releases.
package releases

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// Last returns the path of the last release's program. The working directory must be the repository's root, as it is
// after lab.Main.
func Last(t testing.TB) string {
	t.Helper()
	commit := releasedtest.Last().Commit
	path, err := filepath.Abs(filepath.Join("bin", "released", commit, "meshswarm"))
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		skiptest.Lacks(t, "no program of %s (scripts/release/build-last.sh builds it): %v", commit, err)
	}
	return path
}
