package converge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	lastLinesWait = 5 * time.Second
	lastLineBytes = 2 << 10
)

// nextStep is what a user can do after a kind of failure.
type nextStep struct {
	// text has SERVICE in place of the service's name.
	text string
	// isIncomplete is set if nothing has failed for good, so that the swarm takes nothing back.
	isIncomplete bool
}

const seeTasks = "See `meshswarm service ps --no-trunc SERVICE`"

var nextSteps = map[api.FailureKind]nextStep{
	api.HookFailed: {text: "No task was updated. See `meshswarm service logs SERVICE`; the next deploy or `meshswarm " +
		"service update` tries again"},
	api.UpdatePaused: {text: "The other tasks stay as they were. " + seeTasks + ", then continue with another " +
		"`meshswarm service update`, or roll back with `meshswarm service rollback SERVICE`"},
	api.RolledBack: {text: "The service runs as before the update. " + seeTasks},
	api.RollbackPaused: {text: "The other tasks stay as they were. " + seeTasks + ", then continue with `meshswarm " +
		"service update`"},
	api.TasksFail: {text: "Its restart policy decides whether the swarm tries again. " + seeTasks + ", then " +
		"`meshswarm service update` or `meshswarm service rm SERVICE`."},
	api.SiteUnserved: {isIncomplete: true, text: "Correct it with `meshswarm service update --web-add`, or roll back " +
		"with `meshswarm service rollback SERVICE`."},
	api.Overdue: {isIncomplete: true, text: "The change goes on in the background. `meshswarm service explain " +
		"SERVICE` shows how far it is."},
	api.NoNode: {isIncomplete: true, text: "It starts on suitable nodes that join later. If that is what you want, " +
		"use --detach."},
	api.Superseded: {isIncomplete: true, text: "`meshswarm service ps SERVICE` shows what runs now."},
}

// withNextStep adds the next step after a kind of failure to an error about a service.
func withNextStep(err error, kind api.FailureKind, service string) error {
	step, isKnown := nextSteps[kind]
	text := strings.ReplaceAll(step.text, "SERVICE", service)

	switch {
	case !isKnown:
		return err
	case step.isIncomplete:
		return &command.IncompleteError{Err: err, Remaining: text}
	}
	return fmt.Errorf("%w\n%s", err, text)
}

// failureOf returns the error for a verdict with a failure.
func failureOf(ctx context.Context, node *client.Client, v api.Verdict) error {
	return withNextStep(errors.New(Explain(ctx, node, v.Failure)), v.Failure.Kind, v.Service)
}

// Explain describes a failure as a deploy would, with the last log lines of its task.
func Explain(ctx context.Context, node *client.Client, f *api.ServiceFailure) string {
	text := f.Message
	if f.Cause != "" {
		text += "\nLast failure: " + f.Cause
	}
	if f.Task == "" {
		return text
	}

	if lines := lastLines(ctx, node, f.Task); len(lines) > 0 {
		text += "\nIts last lines:\n  | " + strings.Join(lines, "\n  | ")
	}
	return text
}

// lastLines returns the last lines that a task wrote. There are none if they cannot be read, because the caller's error
// is more important.
func lastLines(ctx context.Context, node *client.Client, task string) (lines []string) {
	ctx, cancel := context.WithTimeout(ctx, lastLinesWait)
	defer cancel()

	t, _, err := node.TaskInspectWithRaw(ctx, task)
	if err != nil || t.Status.ContainerStatus == nil {
		return nil
	}
	options := container.LogsOptions{ShowStdout: true, ShowStderr: true, Tail: deploy.LogTail}
	body, err := node.TaskLogs(ctx, t.ID, options)
	if err != nil {
		return nil
	}
	defer body.Close()

	var text bytes.Buffer
	from := io.LimitReader(body, deploy.MaxLogBytes)
	if pointer.Value(t.Spec.ContainerSpec).TTY {
		io.Copy(&text, from)
	} else {
		stdcopy.StdCopy(&text, &text, from)
	}
	for line := range strings.Lines(strings.TrimRight(text.String(), "\n")) {
		lines = append(lines, reason.Clip(strings.TrimRight(line, "\r\n"), lastLineBytes))
	}
	return deploy.LastLines(lines)
}
