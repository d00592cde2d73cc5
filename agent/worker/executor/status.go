package executor

import (
	"context"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state/reason"
)

// statusAge is how long a cached container status stays valid.
const statusAge = 100 * time.Millisecond

// Status implements worker.Controller.
func (c *controller) Status(ctx context.Context) (*swarm.ContainerStatus, error) {
	if st, ok := c.status.take(); ok {
		return &st, nil
	}
	found, err := c.inspect(ctx)
	if err != nil || found == nil {
		return nil, err
	}
	return new(statusOf(found)), nil
}

func statusOf(found *container.InspectResponse) swarm.ContainerStatus {
	return swarm.ContainerStatus{ContainerID: found.ID, PID: found.State.Pid, ExitCode: found.State.ExitCode}
}

// statusCache keeps what was just seen of a container, for the next Status.
type statusCache struct {
	mu   sync.Mutex
	last swarm.ContainerStatus
	at   time.Time
}

func (s *statusCache) put(st swarm.ContainerStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last, s.at = st, time.Now()
}

// take returns the status once, and only if it is recent.
func (s *statusCache) take() (swarm.ContainerStatus, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.at
	s.at = time.Time{}
	return s.last, time.Since(at) < statusAge
}

// maxHealthOutput is how many bytes of a health check's output a task's error quotes.
const maxHealthOutput = 240

// healthOutput returns a health check's output as one line. Long output is cut to start at its last unindented line,
// because programs print their error last, and indent its stack trace.
func healthOutput(printed string) string {
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	out := oneLine(printed)
	if len(out) <= maxHealthOutput {
		return out
	}
	lines := strings.FieldsFunc(printed, func(c rune) bool { return c == '\n' || c == '\r' })
	for i, line := range slices.Backward(lines) {
		indented := line[0] == ' ' || line[0] == '\t'
		if !indented && strings.ContainsFunc(line, unicode.IsLetter) {
			out = oneLine(strings.Join(lines[i:], " "))
			break
		}
	}
	if len(out) > maxHealthOutput {
		out = strings.ToValidUTF8(out[:maxHealthOutput], "") + "…"
	}
	return out
}

// unhealthyError returns errUnhealthy with the healthOutput of the last failed health check. The state must be from
// before the container was stopped, because that makes a running check fail, too.
func unhealthyError(st *container.State) error {
	return reason.Errorf("%w%s", errUnhealthy, failedCheck(st))
}

// failedCheck returns a colon and the result of the last failed health check, or nothing.
func failedCheck(st *container.State) reason.Message {
	if st.Health == nil {
		return reason.Message{}
	}
	for _, check := range slices.Backward(st.Health.Log) {
		if check == nil || check.ExitCode == 0 {
			continue
		}
		result := reason.Sprintf("health check exited with %d and printed nothing", check.ExitCode)
		if out := healthOutput(check.Output); out != "" {
			result = reason.Sprintf("health check exited with %d: %s", check.ExitCode, reason.Private(out))
		}
		return reason.Sprintf(": the %s", result.AsCause())
	}
	return reason.Message{}
}

// A task's program cannot end its sandbox, and the node only stops the sandbox after it has seen the task's end. So a
// sandbox that has ended together with the task shows that both were stopped from outside.
const (
	// stoppedTogether is how much earlier than its sandbox a container may end when an engine stops both.
	stoppedTogether = 15 * time.Second
	// stopSpread is how long after the container's end the node may see the sandbox's end, when an engine stops both.
	stopSpread = 300 * time.Millisecond
)

// killed is the exit code of a container that SIGKILL has ended.
const killed = 128 + int(syscall.SIGKILL)

// isLostRecord reports whether the engine has forgotten a task's container or its sandbox, as the built-in engine does
// when the power fails soon after their start. It only applies to tasks that an earlier agent process started. own is
// the state of the task's container and sb is the sandbox; each is nil if it is gone.
func isLostRecord(own *container.State, sb *container.InspectResponse) bool {
	switch {
	case sb != nil && sb.State.Running:
		return false // the machine has kept running
	case own == nil:
		return true
	case sb != nil || own.Running || own.OOMKilled:
		return false
	}
	return own.Status == container.StateCreated || own.ExitCode == killed
}

// interruption returns worker.ErrRebooted or worker.ErrInterrupted if a container was stopped with its machine or
// engine, and otherwise nil. sb is its sandbox, or nil. watched is controller.watched.
func interruption(own *container.State, sb *container.InspectResponse, watched bool, boot time.Time) error {
	if sb == nil || sb.State.Running || sb.State.OOMKilled {
		return nil
	}
	if own.OOMKilled && own.ExitCode == killed { // with another code, it has only lost a child to its memory limit
		return nil
	}
	asked := sb.State.ExitCode == 0 || sb.State.ExitCode == 128+int(syscall.SIGTERM)
	if !asked && (watched || own.Running) {
		return nil // it has crashed
	}
	if end := timeOf(own.FinishedAt); !own.Running && !end.IsZero() &&
		timeOf(sb.State.FinishedAt).Sub(end) > stoppedTogether {
		return nil // the task had ended before
	}
	if start := timeOf(sb.State.StartedAt); !start.IsZero() && start.Before(boot) {
		return worker.ErrRebooted
	}
	return worker.ErrInterrupted
}

// timeOf reads a time of an engine; zero if there is none.
func timeOf(text string) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, text)
	return at
}

// bootTime returns when the machine started; zero if that is unknown.
func bootTime() time.Time {
	var up unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &up) != nil {
		return time.Time{}
	}
	return time.Now().Add(-time.Duration(up.Nano()))
}

// interrupted inspects the sandbox, and returns worker.ErrRebooted or worker.ErrInterrupted if the task was stopped
// with its machine or engine. Any other error comes from the inspection. own is the container's state, or nil if it is
// gone.
func (c *controller) interrupted(ctx context.Context, own *container.State) error {
	sb, err := c.sandbox.inspect(ctx)
	if err != nil {
		c.watched = false
		return err
	}
	isInherited := !c.watched && !c.sandbox.attached
	if isInherited && isLostRecord(own, sb) {
		return worker.ErrInterrupted
	}
	if own == nil {
		return nil
	}
	return interruption(own, sb, c.watched, bootTime())
}

// ended returns the task's result for a container that has exited. If the restart policy might not replace the task, it
// first waits for stopSpread: an engine that is shutting down then has time to stop the sandbox, too, so that the task
// counts as interrupted.
func (c *controller) ended(ctx context.Context, own *container.State) error {
	if c.watched && mayBeLastTask(c.task.Spec.RestartPolicy, own.ExitCode) {
		if err := ctxtime.Sleep(ctx, stopSpread); err != nil {
			return err
		}
	}
	if err := c.interrupted(ctx, own); err != nil {
		return err
	}
	return exitError(own, nil)
}

// mayBeLastTask reports whether an exit with this code may use up a restart policy: the policy limits its attempts, or
// it restarts only failures and the code is 0.
func mayBeLastTask(p *swarm.RestartPolicy, exitCode int) bool {
	if p == nil {
		return exitCode == 0 // the service may have got state.LabelMayFinish since the task began
	}
	isLimited := p.MaxAttempts != nil && *p.MaxAttempts > 0
	isComplete := p.Condition == swarm.RestartPolicyConditionOnFailure && exitCode == 0
	return isLimited || isComplete
}
