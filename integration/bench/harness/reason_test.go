package harness

import (
	"errors"
	"fmt"
	"testing"
)

// The report says why a command has failed, but not the command with its paths.
func TestReason(t *testing.T) {
	failed := new(Bed).Sh(t.Context(), "", "echo no luck; exit 3 # /some/path")
	for _, c := range []struct {
		name string
		err  error
		want string
	}{
		{"command", failed, "exit status 3: no luck"},
		{"wrapped", fmt.Errorf("node one: %w: its log", failed), "exit status 3: no luck: its log"},
		{"no command", errors.New("not installed"), "not installed"},
	} {
		if got := Reason(c.err); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
