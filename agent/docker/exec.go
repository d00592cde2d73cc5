package docker

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/agent/secretenv"
)

// Exec runs a command in a task's container, and waits for its end. If its exit code is not 0, the error has the end of
// its standard error. Engines cannot end such a command: it goes on when ctx ends.
func (e *Executor) Exec(ctx context.Context, taskID string, command []string) error {
	id, err := e.Container(ctx, taskID)
	if err != nil {
		return err
	}
	found, err := e.inspect(ctx, id, taskID)
	if err != nil {
		return err
	}
	if found != nil && slices.ContainsFunc(found.Mounts, func(m container.MountPoint) bool {
		return m.Destination == secretenv.Path
	}) {
		command = secretenv.Command(command)
	}
	exec, err := e.api.ContainerExecCreate(ctx, id,
		container.ExecOptions{Cmd: command, AttachStdout: true, AttachStderr: true})
	if err != nil {
		return wrap("create the process", err)
	}
	streams, err := e.api.ContainerExecAttach(ctx, exec.ID, container.ExecAttachOptions{})
	if err != nil {
		return wrap("start the process", err)
	}
	defer streams.Close()
	defer context.AfterFunc(ctx, streams.Close)()
	var stderr tail
	if _, err := stdcopy.StdCopy(io.Discard, &stderr, streams.Reader); err != nil {
		return wrap("read its output", err)
	}
	for {
		st, err := e.api.ContainerExecInspect(ctx, exec.ID)
		switch {
		case err != nil:
			return wrap("inspect the process", err)
		case st.Running: // it has closed its output
		case st.ExitCode == 0:
			return nil
		case len(stderr) == 0:
			return fmt.Errorf("exit code %d", st.ExitCode)
		default:
			return fmt.Errorf("exit code %d: %s", st.ExitCode, strings.Join(strings.Fields(string(stderr)), " "))
		}
		if err := ctxtime.Sleep(ctx, removalPoll); err != nil {
			return err
		}
	}
}

// tail keeps the last bytes that were written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	const size = 200
	*t = append(*t, p[max(0, len(p)-size):]...)
	*t = (*t)[max(0, len(*t)-size):]
	return len(p), nil
}
