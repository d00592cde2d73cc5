package executor

import (
	"bytes"
	"context"
	"io"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"
)

// logs implements Executor.Logs.
func (cs *containers) logs(
	ctx context.Context, taskID string, o container.LogsOptions,
) (r io.ReadCloser, tty bool, err error) {
	id, err := cs.idOf(ctx, taskID)
	if err != nil {
		return nil, false, err
	}
	found, err := cs.inspect(ctx, id)
	if err != nil {
		return nil, false, wrap("inspect container", err)
	}
	body, err := cs.engine.api.ContainerLogs(ctx, id, o)
	if err != nil {
		return nil, false, wrap("read logs", err)
	}
	return body, found.Config != nil && found.Config.Tty, nil
}

// lastLine returns the last output of a container that has ended, "" if there is none or the engine does not return it.
func (cs *containers) lastLine(ctx context.Context, id string) string {
	options := container.LogsOptions{ShowStdout: true, ShowStderr: true, Tail: "1"}
	body, err := cs.engine.api.ContainerLogs(ctx, id, options)
	if err != nil {
		return ""
	}
	defer body.Close()
	var out bytes.Buffer
	_, _ = stdcopy.StdCopy(&out, &out, io.LimitReader(body, 64<<10))
	text := strings.TrimSpace(out.String())
	return text[:min(len(text), 1024)]
}
