// Package polltest lets a test wait for a condition, by polling with a deadline. It also works with the fake clock of a
// synctest bubble. Integration tests use lab.Eventually instead, which polls rarely because its checks run commands.
package polltest

import (
	"errors"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Eventually calls try until it returns nil. If that takes longer than limit, the test fails with the last error.
func Eventually(t testing.TB, limit time.Duration, what string, try func() error) {
	t.Helper()
	backoff := ctxtime.Backoff{First: time.Millisecond, Max: 5 * time.Millisecond}
	for began, n := time.Now(), 0; ; n++ {
		err := try()
		if err == nil {
			return
		}
		if time.Since(began) > limit {
			t.Fatalf("%s: not within %v: %v", what, limit, err)
		}
		time.Sleep(backoff.Pause(n))
	}
}

// Within is like Eventually, for a boolean condition.
func Within(t testing.TB, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	Eventually(t, limit, what, func() error {
		if !ok() {
			return errFalse
		}
		return nil
	})
}

var errFalse = errors.New("the condition is still false")

// Until is Within with the usual limit of a minute, which is enough on a busy machine.
func Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Within(t, time.Minute, what, ok)
}
