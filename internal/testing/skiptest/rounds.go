package skiptest

import "os"

// Thorough reports whether `make test-long` runs the tests. Use it only for more repetitions and longer durations,
// because `make test-all` must cover every scenario without it.
func Thorough() bool { return os.Getenv("MESHSWARM_TEST_LONG") != "" }

// Once reports whether a row of CI runs the tests. They then do not repeat a scenario with further runtimes, accounts
// or releases. The other rows do. To leave out a whole test, use NotInCI.
func Once() bool { return os.Getenv("MESHSWARM_TEST_ONCE") != "" }

// Rounds returns how often a test repeats something: many times in `make test-long`, and otherwise a few.
func Rounds(few, many int) int {
	if Thorough() {
		return many
	}
	return few
}
