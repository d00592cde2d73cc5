package task

import (
	"context"
	"testing"
)

// A program for version 0.1 can still report a task's progress.
func TestOldNames(t *testing.T) {
	got := ""
	Say(context.WithValue(t.Context(), progressKey{}, func(message string) { got = message }), "pulling")
	if got != "pulling" {
		t.Errorf("the message is %q", got)
	}
}
