package shim

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// hideNull gives a command of crun a pipe for each standard stream that it lacks. The stream would otherwise be
// the machine's /dev/null, and crun 1.8 as root hands its streams over to the container's user. Call done once the
// command has started.
func hideNull(cmd *exec.Cmd) (done func(), err error) {
	var theirs []*os.File
	done = func() {
		for _, f := range theirs {
			_ = f.Close()
		}
	}

	if !isCrun(cmd) || !ownsNull() {
		return done, nil
	}

	if cmd.Stdin == nil {
		r, w, err := os.Pipe()
		if err != nil {
			return done, err
		}
		_ = w.Close()
		cmd.Stdin = r
		theirs = append(theirs, r)
	}

	for _, stream := range []*io.Writer{&cmd.Stdout, &cmd.Stderr} {
		if *stream != nil {
			continue
		}
		r, w, err := os.Pipe()
		if err != nil {
			return done, err
		}
		go func() {
			_, _ = io.Copy(io.Discard, r)
			_ = r.Close()
		}()
		*stream = w
		theirs = append(theirs, w)
	}
	return done, nil
}

func isCrun(cmd *exec.Cmd) bool { return strings.HasPrefix(filepath.Base(cmd.Path), "crun") }

// ownsNull reports whether this process may change the owner of /dev/null. Root of a user namespace may not.
func ownsNull() bool {
	var st syscall.Stat_t
	return syscall.Stat(os.DevNull, &st) == nil && int(st.Uid) == os.Geteuid()
}
