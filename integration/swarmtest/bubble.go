package swarmtest

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// unansweredFuture is where a goroutine stays if hashicorp/raft shuts down with its request still in a queue.
const unansweredFuture = "github.com/hashicorp/raft.(*deferError).Error"

// inBubble runs a test on a virtual clock. A bubble panics if a goroutine is left at its end. inBubble makes that an
// ordinary failure, and excuses the one leak that the product cannot prevent.
func inBubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	before := goleak.IgnoreCurrent()
	defer func() {
		cause := recover()
		if cause == nil {
			return
		}
		if goleak.Find(before) == nil {
			panic(cause)
		}
		if err := goleak.Find(before, goleak.IgnoreTopFunction(unansweredFuture)); err != nil {
			t.Errorf("%v: %v", cause, err)
		}
	}()
	bubbletest.Test(t, test)
}
