package polltest

import (
	"fmt"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// panics turns the failure of a test into a panic with its message.
type panics struct{ testing.TB }

func (panics) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func TestDeadline(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		began := time.Now()
		Until(t, "a slow start", func() bool { return time.Since(began) > 59*time.Second })
		defer func() {
			got, want := recover(), "the end: not within 2s: 61 s have passed"
			if got != want {
				t.Errorf("the test failed with %q, want %q", got, want)
			}
		}()
		Eventually(panics{t}, 2*time.Second, "the end", func() error {
			return fmt.Errorf("%.0f s have passed", time.Since(began).Seconds())
		})
	})
}
