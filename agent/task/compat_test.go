package task

import (
	"context"
	"testing"

	"github.com/meshswarm/meshswarm/internal/reason"
)

// A program for version 0.1 can still report a task's progress.
func TestOldNames(t *testing.T) {
	got := ""
	Say(context.WithValue(t.Context(), progressKey{}, func(m reason.Message) { got = m.String() }), "pulling")
	if got != "pulling" {
		t.Errorf("the message is %q", got)
	}
}
