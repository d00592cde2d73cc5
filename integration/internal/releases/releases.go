// Package releases gives tests the programs of released versions, which scripts/released.sh builds. Package
// releasedtest lists the releases.
package releases

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/integration/releasedtest"
	"github.com/meshswarm/meshswarm/internal/skiptest"
)

// envReleases is "last" if tests run no program of an earlier release. scripts/released.sh then builds none either.
// Tests that only read recorded data ignore it.
const envReleases = "MESHSWARM_TEST_RELEASES"

// Selected returns the releases whose programs the tests run, the oldest first: all of them, or only the last one with
// MESHSWARM_TEST_RELEASES=last.
func Selected(t testing.TB) []releasedtest.Release {
	t.Helper()
	switch value := os.Getenv(envReleases); value {
	case "":
		return releasedtest.Releases()
	case "last":
		return []releasedtest.Release{releasedtest.Last()}
	default:
		t.Fatalf("%s is %q: set it to \"last\", or unset it for all releases", envReleases, value)
		return nil
	}
}

// Program returns the path of a release's program. The working directory must be the repository's root, as it is after
// lab.Main. Program skips the test if the release is not selected.
func Program(t testing.TB, commit string) string {
	t.Helper()
	isWanted := func(r releasedtest.Release) bool { return r.Commit == commit }
	if !slices.ContainsFunc(releasedtest.Releases(), isWanted) {
		t.Fatalf("%s is no release: releases.txt lists them", commit)
	}
	if !slices.ContainsFunc(Selected(t), isWanted) {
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
