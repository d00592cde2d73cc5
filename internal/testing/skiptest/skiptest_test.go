package skiptest

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// ending records how a test ends.
type ending struct {
	testing.TB
	how string
}

func (e *ending) Helper() {}

func (e *ending) Fatalf(format string, args ...any) {
	e.how = "fails: " + fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func (e *ending) Skipf(format string, args ...any) {
	e.how = "skipped: " + fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func endingOf(test func(testing.TB)) string {
	e, done := &ending{how: "goes on"}, make(chan struct{})
	go func() {
		defer close(done)
		test(e)
	}()
	<-done
	return e.how
}

func TestProgram(t *testing.T) {
	for _, c := range []struct{ name, strict, program, want string }{
		{"installed", "1", "sh", "goes on"},
		{"missing", "", "no-such-program", "skipped: no-such-program is not installed (apt-get install its-package)"},
		{"missing in strict mode", "1", "no-such-program", "fails: "},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("CI", "true") // hosted CI sets it, whatever the machine has
			t.Setenv("MESHSWARM_TEST_STRICT", c.strict)
			how := endingOf(func(t testing.TB) { Program(t, c.program, "its-package") })
			if !strings.HasPrefix(how, c.want) {
				t.Errorf("the test %s, want that it %s", how, c.want)
			}
		})
	}
}

func TestNotInCI(t *testing.T) {
	t.Setenv("MESHSWARM_TEST_STRICT", "1")
	for once, want := range map[string]string{"": "goes on", "1": "skipped: not in CI: make test-all runs it"} {
		t.Setenv("MESHSWARM_TEST_ONCE", once)
		if got := endingOf(NotInCI); got != want {
			t.Errorf("with MESHSWARM_TEST_ONCE=%s: %q, want %q", once, got, want)
		}
	}
}
