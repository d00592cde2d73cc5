package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
)

func runCommand(p *command.Program) *cli.Command {
	var detach bool
	return &cli.Command{
		Name: "run", Usage: "Run a scheduled job now, and print its output", ArgsUsage: "SERVICE",
		Description: "It exits with the job's exit code. Ctrl-C stops the output, but the job keeps running.",
		Flags:       []cli.Flag{flags.Bool(&detach, "detach,d", "Do not wait for the run")},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			service, err := NamesHere(p, node).service(c.Context, c.Args().First())
			if err != nil {
				return err
			}
			run, err := api.New(node).Run(c.Context, service.ID)
			if err != nil || detach {
				return err
			}
			f := &runFollower{p: p, node: node, service: service, iteration: run.Iteration, shown: map[string]bool{}}
			began := time.Now()
			err = f.follow(c.Context)
			noteRefusals(c.Context, p, node, service, began, err)
			if c.Context.Err() != nil {
				return fmt.Errorf("the run continues: see `meshswarm service logs --follow %s`", service.Spec.Name)
			}
			return err
		}),
	}
}

// runFollower prints the output of one run, task after task.
type runFollower struct {
	p         *command.Program
	node      *client.Client
	service   swarm.Service
	iteration uint64
	shown     map[string]bool // tasks, and reasons for waiting
}

// follow returns when the run has ended. It outlasts a change of the leader.
func (f *runFollower) follow(ctx context.Context) error {
	heard := time.Now()
	for {
		hasEnded, err := f.poll(ctx)
		switch {
		case hasEnded:
			return err
		case err == nil:
			heard = time.Now()
		case !converge.Hiccup(err, heard):
			return err
		}

		if err := ctxtime.Sleep(ctx, converge.Poll); err != nil {
			return err
		}
	}
}

// poll prints what is new. If the run has ended, the error is its outcome.
func (f *runFollower) poll(ctx context.Context) (hasEnded bool, err error) {
	name := f.service.Spec.Name
	all, err := api.New(f.node).Runs(ctx)
	if err != nil {
		return false, err
	}
	runs, exists := all[f.service.ID]
	if !exists {
		return true, fmt.Errorf("job %s was removed, or no longer has a schedule", name)
	}

	result, err := f.printTasks(ctx)
	if err != nil || runs.Last.Iteration < f.iteration {
		return false, err
	}
	if runs.Last.Iteration == f.iteration {
		result = &runs.Last // otherwise a later run has ended already, and only the tasks show the outcome
	}

	switch {
	case result == nil:
		return true, fmt.Errorf("the outcome is unknown, because a later run has replaced this one: see `meshswarm "+
			"service logs %s`", name)
	case result.Error == "":
		return true, nil
	}
	return true, &command.StatusError{Code: cmp.Or(result.ExitCode, 1),
		Err: fmt.Errorf("job %s has failed: %s", name, strings.TrimPrefix(result.Error, "task: "))}
}

// printTasks prints the output of the tasks that have started since the last call, each until its end. It returns the
// outcome of the newest task, or nil if the run has none.
func (f *runFollower) printTasks(ctx context.Context) (result *state.Run, err error) {
	tasks, err := f.node.TaskList(ctx,
		swarm.TaskListOptions{Filters: filters.NewArgs(filters.Arg("service", f.service.ID))})
	if err != nil {
		return result, err
	}
	slices.SortStableFunc(tasks, func(a, b swarm.Task) int { return a.CreatedAt.Compare(b.CreatedAt) })
	for _, t := range tasks {
		if pointer.Value(t.JobIteration).Index != f.iteration {
			continue
		}
		st, made := t.Status, pointer.Value(t.Status.ContainerStatus)
		result = &state.Run{}
		if st.State != swarm.TaskStateComplete {
			result = &state.Run{Error: cmp.Or(st.Err, st.Message, string(st.State)), ExitCode: made.ExitCode}
		}
		switch {
		case !state.Terminal(st.State) && st.Err != "" && !f.shown[st.Err]:
			f.shown[st.Err] = true
			fmt.Fprintln(f.p.Err, "note: the run has to wait:", st.Err)
		case made.ContainerID != "" && state.Rank(st.State) >= state.Rank(swarm.TaskStateRunning) && !f.shown[t.ID]:
			f.shown[t.ID] = true
			if err := f.printLog(ctx, t); err != nil && ctx.Err() == nil {
				fmt.Fprintf(f.p.Err, "warning: the output of task %s is incomplete: %v\n", t.ID, err)
			}
		}
	}
	return result, nil
}

// logTries is how often the output of a task is requested. The stream ends early when the leader changes.
const logTries = 4

func (f *runFollower) printLog(ctx context.Context, t swarm.Task) error {
	stdout := &resumed{w: output.Allowing(f.p.Out, output.ColourCodes)}
	stderr := &resumed{w: output.Allowing(f.p.Err, output.ColourCodes)}
	read := func() error {
		body, err := f.node.TaskLogs(ctx, t.ID, container.LogsOptions{ShowStdout: true, ShowStderr: true, Follow: true})
		if err != nil {
			return err
		}
		defer body.Close()
		if pointer.Value(t.Spec.ContainerSpec).TTY {
			_, err = io.Copy(stdout, body)
		} else {
			_, err = stdcopy.StdCopy(stdout, stderr, body)
		}
		return err
	}
	err := read()
	for try := 1; err != nil && try < logTries && ctxtime.Sleep(ctx, time.Second) == nil; try++ {
		stdout.read, stderr.read = position{}, position{}
		err = read()
	}
	if err == nil && (stdout.read != stdout.printed || stderr.read != stderr.printed) {
		return errors.New("its log was rotated while it could not be read")
	}
	return err
}

// position is a place in a stream, with the checksum of what came before.
type position struct {
	bytes int
	sum   uint32
}

func (p *position) advance(b []byte) {
	p.bytes, p.sum = p.bytes+len(b), crc32.Update(p.sum, crc32.IEEETable, b)
}

// resumed prints each byte of a stream only once, although the stream may be read again from its beginning.
type resumed struct {
	w             io.Writer
	read, printed position
}

// Write implements io.Writer.
func (r *resumed) Write(p []byte) (int, error) {
	fresh := p[min(r.printed.bytes-r.read.bytes, len(p)):]
	r.read.advance(p)
	r.printed.advance(fresh)
	_, err := r.w.Write(fresh)
	return len(p), err
}

// applySchedule sets the labels for the flags of schedules.
func (o *serviceOptions) applySchedule(spec *swarm.ServiceSpec, set func(string) bool) {
	for flag, label := range map[string][2]string{
		"schedule":         {state.LabelSchedule, strings.Join(o.schedules.GetSlice(), cron.Separator+" ")},
		"schedule-timeout": {state.LabelRunTimeout, o.runTimeout.String()},
	} {
		if !set(flag) {
			continue
		}
		if spec.Labels == nil {
			spec.Labels = map[string]string{}
		}
		spec.Labels[label[0]] = label[1]
	}
}

// LastRun is the state of a scheduled job's newest run.
func (r *Row) LastRun() string {
	ago := func(t time.Time) string { return strings.ToLower(units.HumanDuration(time.Since(t))) + " ago" }
	switch runs := r.runs; {
	case !state.Scheduled(&r.s.Spec):
		return ""
	case runs.Current.Exists():
		return "Started " + ago(runs.Current.Started)
	case runs.Last.Error != "":
		return "Failed " + ago(runs.Last.Ended)
	case runs.Last.Exists():
		return "Complete " + ago(runs.Last.Ended)
	}
	return "Never"
}

// NextRun is the next time of a job's schedule, in this machine's zone.
func (r *Row) NextRun() string {
	switch {
	case !r.runs.Next.IsZero():
		return r.runs.Next.Local().Format("2006-01-02 15:04:05 MST")
	case r.s.Spec.Labels[state.LabelSchedule] == state.ScheduleManual:
		return "On request"
	}
	return ""
}
