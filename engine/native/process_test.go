package native

import (
	"fmt"
	"io/fs"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// An error has the same exit code whether it arises in this process or arrives from a launcher as text.
func TestExitCode(t *testing.T) {
	for name, tt := range map[string]struct {
		err  error
		want int
	}{
		"not in PATH":    {&exec.Error{Name: "x", Err: exec.ErrNotFound}, 127},
		"no such path":   {&exec.Error{Name: "/x", Err: &fs.PathError{Op: "stat", Path: "/x", Err: unix.ENOENT}}, 127},
		"no interpreter": {fmt.Errorf("exec /x: %w", unix.ENOENT), 127},
		"not executable": {&exec.Error{Name: "/x", Err: fs.ErrPermission}, 126},
		"wrong format":   {fmt.Errorf("exec /x: %w", unix.ENOEXEC), 126},
	} {
		t.Run(name, func(t *testing.T) {
			if got := ExitCode(tt.err); got != tt.want {
				t.Errorf("in this process: %d, want %d", got, tt.want)
			}
			received := parseFailure(tt.err.Error())
			if got := ExitCode(received); got != tt.want {
				t.Errorf("from a launcher: %d, want %d", got, tt.want)
			}
			if received.Error() != tt.err.Error() {
				t.Errorf("the message is %q, want %q", received, tt.err)
			}
		})
	}
}
