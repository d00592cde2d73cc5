// Package releases gives tests the programs of released versions, which scripts/released.sh builds. Package
// releasedtest lists the releases.
package releases

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/integration/releasedtest"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
)

// Selected returns the releases whose programs the tests run, the oldest first: all of them, or only the last one with
// skiptest.Once. Tests that only read recorded data always use all.
func Selected() []releasedtest.Release {
	if skiptest.Once() {
		return []releasedtest.Release{releasedtest.Last()}
	}
	return releasedtest.Releases()
}

// Program returns the path of a release's program. The working directory must be the repository's root, as it is after
// lab.Main. Program skips the test if the release is not selected.
func Program(t testing.TB, commit string) string {
	t.Helper()
	isWanted := func(r releasedtest.Release) bool { return r.Commit == commit }
	if !slices.ContainsFunc(releasedtest.Releases(), isWanted) {
		t.Fatalf("%s is no release: releases.txt lists them", commit)
	}
	if !slices.ContainsFunc(Selected(), isWanted) {
		skiptest.Elsewhere(t, "it needs the earlier release %s: make test-all runs it", commit)
	}
	path, err := filepath.Abs(filepath.Join("bin", "released", commit, "meshswarm"))
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		skiptest.Lacks(t, "no program of %s (scripts/released.sh builds it): %v", commit, err)
	}
	return path
}

// Last returns the path of the last release's program.
func Last(t testing.TB) string {
	t.Helper()
	return Program(t, releasedtest.Last().Commit)
}
