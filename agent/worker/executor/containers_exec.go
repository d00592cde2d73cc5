package executor

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/secrets/secretenv"
	"github.com/meshswarm/meshswarm/state/reason"
)

// exec implements Executor.Exec.
func (cs *containers) exec(ctx context.Context, taskID string, command []string) error {
	id, err := cs.idOf(ctx, taskID)
	if err != nil {
		return err
	}
	found, err := cs.inspectOwn(ctx, id, taskID)
	if err != nil {
		return err
	}
	if found != nil && slices.ContainsFunc(found.Mounts, func(m container.MountPoint) bool {
		return m.Destination == secretenv.Path
	}) {
		command = secretenv.Command(command)
	}
	return cs.runProcess(ctx, id, container.ExecOptions{Cmd: command}, quoteStderr)
}

// quotedOutput selects the output streams that the error of a failed process quotes.
type quotedOutput int

const (
	quoteStderr quotedOutput = iota
	quoteBoth
)

// runProcess runs a process in a container, and waits until it exits. If it fails, the error quotes the end of its
// output.
func (cs *containers) runProcess(
	ctx context.Context, id string, options container.ExecOptions, quote quotedOutput,
) error {
	options.AttachStdout, options.AttachStderr = true, true
	exec, err := cs.engine.api.ContainerExecCreate(ctx, id, options)
	if err != nil {
		return wrap("create the process", err)
	}
	streams, err := cs.engine.versioned().ContainerExecAttach(ctx, exec.ID, container.ExecAttachOptions{})
	if err != nil {
		return wrap("start the process", err)
	}
	defer streams.Close()
	defer context.AfterFunc(ctx, streams.Close)()
	var end tail
	stdout := io.Discard
	if quote == quoteBoth {
		stdout = &end
	}
	if _, err := stdcopy.StdCopy(stdout, &end, streams.Reader); err != nil {
		return wrap("read its output", err)
	}
	for {
		st, err := cs.engine.api.ContainerExecInspect(ctx, exec.ID)
		switch {
		case err != nil:
			return wrap("inspect the process", err)
		case st.Running: // it has closed its output
		case st.ExitCode == 0:
			return nil
		case len(end) == 0:
			return reason.Errorf("exit code %d", st.ExitCode)
		default:
			words := strings.Fields(strings.ToValidUTF8(string(end), ""))
			return reason.Errorf("exit code %d: %s", st.ExitCode, reason.Private(strings.Join(words, " ")))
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
