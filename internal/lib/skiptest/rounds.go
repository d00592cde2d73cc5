package skiptest

import "os"

// Thorough reports whether `make test-long` runs the tests. Use it only for more repetitions and longer durations,
// because CI must cover every scenario without it.
func Thorough() bool { return os.Getenv("MESHSWARM_TEST_LONG") != "" }

// Once reports whether .ci/run runs the tests. They then run every scenario, but do not repeat it with further
// runtimes, accounts or releases. `make test-all` does.
func Once() bool { return os.Getenv("MESHSWARM_TEST_ONCE") != "" }

// Rounds returns how often a test repeats something: many times in `make test-long`, and otherwise a few.
func Rounds(few, many int) int {
	if Thorough() {
		return many
	}
	return few
}
