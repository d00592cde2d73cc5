package engine

import (
	"errors"
	"io/fs"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// A machine that is short of something has no damaged program.
func TestProgramError(t *testing.T) {
	for _, c := range []struct {
		err          error
		said, remedy string
		want         error
	}{
		{unix.EAGAIN, "", "ulimit -u", ErrNoProcess},
		{errors.New("exit status 2"), "runtime: failed to create new OS thread (have 2", "ulimit -u", ErrNoProcess},
		{unix.ENOMEM, "", "free some memory", ErrNoProcess},
		{unix.EMFILE, "", "ulimit -n", ErrNoProcess},
		{unix.ENOEXEC, "", "is damaged", ErrNoExec},
	} {
		err := new(runtimes).programError(&fs.PathError{Op: "fork/exec", Path: "program", Err: c.err}, c.said)
		if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.remedy) {
			t.Errorf("%v: %v", c.err, err)
		}
	}
}
