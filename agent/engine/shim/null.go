package shim

import (
	"io"
	"os"
	"os/exec"
)

// hideNull gives a command of crun or runc a pipe for each standard stream that it lacks. The stream would otherwise be
// the machine's /dev/null, and crun 1.8 as root hands its streams over to the container's user. Call done once the
// command has started.
func (s *shim) hideNull(cmd *exec.Cmd) (done func(), err error) {
	var theirs []*os.File
	done = func() {
		for _, f := range theirs {
			_ = f.Close()
		}
	}

	isOtherRuntime := len(s.spec.Runtime) > 0 && s.spec.Native != nil && cmd.Args[0] == s.spec.Runtime[0]
	if !isOtherRuntime {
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
