package converge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// patience is how long a command keeps retrying while the managers do not answer.
const patience = time.Minute

// Hiccup reports whether a request that only reads is worth repeating, as during an election. heard is when the
// managers have last answered.
func Hiccup(err error, heard time.Time) bool {
	return (errdefs.IsUnavailable(err) || lostConnection(err)) && time.Since(heard) < patience
}

// lostConnection reports whether a request got no complete answer, through Docker's client or ours.
func lostConnection(err error) bool {
	if client.IsErrConnectionFailed(err) || errors.Is(err, io.ErrUnexpectedEOF) {
		return true
	}
	_, isNetwork := errors.AsType[net.Error](err)
	return isNetwork && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded)
}

// persistentFailure returns an error if a slot has failed so often since the first poll, or in such a way, that the
// user has to act.
func (w *Watch) persistentFailure(s *snapshot) error {
	first := w.before == nil
	if first {
		w.before, w.failures = map[string]bool{}, map[string]swarm.Task{}
	}
	failed := map[state.Place][]swarm.Task{}
	alive := map[state.Place]bool{}
	for _, t := range s.tasks {
		key := placeOf(t)
		completedJob := isJob(s.service) && t.Status.State == swarm.TaskStateComplete
		works := live(t) && (!Ended(t.Status.State) || completedJob)
		switch {
		case works, deploy.Finished(&s.service.Spec, &t):
			alive[key] = true
		case !Ended(t.Status.State) || t.Status.State == swarm.TaskStateShutdown:
		case first && t.CreatedAt.Before(w.since.Add(-state.DefaultMonitor)):
			w.before[t.ID] = true
		case !w.before[t.ID]:
			w.failures[t.ID] = t
		}
	}
	for _, t := range w.failures {
		failed[placeOf(t)] = append(failed[placeOf(t)], t)
	}
	for key, list := range failed {
		slices.SortFunc(list, func(a, b swarm.Task) int { return a.CreatedAt.Compare(b.CreatedAt) })
		last := list[len(list)-1]
		if len(list) >= deploy.Attempts(&s.service.Spec, &last) && (!alive[key] || len(list) >= deploy.MaxAttempts) {
			w.Failed = &last
			return w.failure(s, last, len(list))
		}
	}
	return nil
}

// rollbackCommand returns the command that undoes the last change of a service.
func rollbackCommand(s swarm.Service) string { return "meshswarm service rollback " + s.Spec.Name }

// askRollbackReason asks for the cause of a rollback that has ended between two polls. Swarm's message lacks it.
func (w *Watch) askRollbackReason(ctx context.Context, s *snapshot) {
	if !w.rollbackReason.Empty() {
		return
	}
	if stats, err := api.New(w.node).Stats(ctx); err == nil && stats.Rollbacks[s.service.ID] != "" {
		cause := stats.Reasons.Of(stats.Rollbacks[s.service.ID])
		w.rollbackReason = reason.Sprintf("update rolled back due to %s", cause)
	}
}

func (w *Watch) failure(s *snapshot, last swarm.Task, times int) error {
	once := "once"
	if times > 1 {
		once = fmt.Sprintf("%d times", times)
	}
	name, ends := s.service.Spec.Name, "converge"
	if isJob(s.service) {
		ends = "complete"
	}
	why := deploy.Reason(&last)
	if last.Status.State == swarm.TaskStateComplete && !isJob(s.service) {
		why += "; " + state.OneShotRemedy
	}
	return errors.New(fmt.Sprintf("service %s does not %s: task %s ended %s (%s): %s\n",
		name, ends, w.taskName(s, last), once, last.Status.State, why) +
		fmt.Sprintf("Its restart policy decides whether the swarm tries again. See `meshswarm service ps "+
			"--no-trunc %[1]s`, then `meshswarm service update` or `meshswarm service rm %[1]s`.", name))
}

const (
	lastLinesWait = 5 * time.Second
	lastLineBytes = 2 << 10
)

// WithLog adds the last log lines of the failed task to an error.
func (w *Watch) WithLog(ctx context.Context, err error) error {
	if err == nil || w.Failed == nil {
		return err
	}
	lines := LastLines(ctx, w.node, *w.Failed)
	if len(lines) == 0 {
		return err
	}
	return fmt.Errorf("%w\nIts last lines:\n  | %s", err, strings.Join(lines, "\n  | "))
}

// LastLines returns the last lines that a task wrote. There are none if they cannot be read, because the caller's error
// is more important.
func LastLines(ctx context.Context, node *client.Client, t swarm.Task) (lines []string) {
	ctx, cancel := context.WithTimeout(ctx, lastLinesWait)
	defer cancel()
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
