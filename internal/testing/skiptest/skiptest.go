// Package skiptest provides the five reasons for which a test may be skipped. Tests do not call Skip themselves, which
// a test in tools/house enforces.
//
// The rows of tools/testrunner set MESHSWARM_TEST_STRICT=1. In this strict mode Lacks and Lab fail the test. A run also
// fails if a test was skipped in every row that includes it. Only NotInCI is excused, and only in CI.
package skiptest

import (
	"os"
	"os/exec"
	"testing"
)

// Strict reports whether a test that cannot run is a failure.
func Strict() bool { return os.Getenv("MESHSWARM_TEST_STRICT") == "1" }

// Lacks skips the test because the machine lacks something; the text says what, and how to get it. In strict mode
// the test fails.
func Lacks(t testing.TB, format string, args ...any) {
	t.Helper()
	if Strict() {
		t.Fatalf("MESHSWARM_TEST_STRICT forbids skipping this test: "+format, args...)
	}
	t.Skipf(format, args...)
}

// Program returns the path of a program in PATH. If it is missing, Program calls Lacks and names the Debian package.
func Program(t testing.TB, name, debianPackage string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		Lacks(t, "%s is not installed (apt-get install %s)", name, debianPackage)
	}
	return path
}

// Elsewhere skips a test that another row runs, for example as another account or with another engine.
func Elsewhere(t testing.TB, format string, args ...any) {
	t.Helper()
	t.Skipf(format, args...)
}

// Long skips a test with -short.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
}

// NotInCI leaves a lab, or one of its subtests, to `make test-all`. Its feature must have another lab that CI runs.
func NotInCI(t testing.TB) {
	t.Helper()
	if Once() {
		t.Skipf("not in CI: make test-all runs it") // tools/testrunner knows this text
	}
}
