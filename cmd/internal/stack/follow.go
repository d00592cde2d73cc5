package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// scriptTimeout is how long a script waits for the tasks of a deploy by default. The leader gives up on a service much
// sooner, but not on a job, which may never end or find a node.
const scriptTimeout = time.Hour

// longSilence is how long a node may fail to answer before the user is told.
const longSilence = 5 * time.Second

// asking is the backoff between two polls of a deploy while nothing happens. The pause is longer, up to converge.Poll,
// if even the fastest poll is slow, because the stack is large or the node is far away. The leader also holds a poll
// until it has news (api.SeenHeader).
var asking = ctxtime.Backoff{First: 10 * time.Millisecond, Max: 50 * time.Millisecond}

// progressFunc returns the state of a deploy, with its messages from an index on.
type progressFunc func(ctx context.Context, from int, services bool) (api.DeployProgress, error)

// firstPollLimit is how long a poll may take before it is first repeated.
const firstPollLimit = 10 * time.Second

// askingAgain returns a progressFunc that repeats a poll without an answer, after calling late. A frozen manager's
// kernel keeps the connection open, and a new connection can go to another manager. The limit doubles each time, so a
// manager that is only slow gets the time that it needs. progress must only read.
func askingAgain(progress progressFunc, late func(asked time.Time)) progressFunc {
	limit := firstPollLimit
	return func(ctx context.Context, from int, services bool) (api.DeployProgress, error) {
		for asked := time.Now(); ; limit *= 2 {
			poll, cancel := context.WithTimeout(ctx, limit)
			p, err := progress(poll, from, services)
			timedOut := err != nil && poll.Err() != nil && ctx.Err() == nil
			cancel()
			if !timedOut {
				return p, err
			}
			late(asked)
		}
	}
}

// follower prints what a deploy does.
type follower struct {
	*stackPlan
	// told counts the messages that have been printed.
	told int
	// notes has the notes and warnings among them.
	notes []string
	// silenceNoted is set when the user knows that the node does not answer.
	silenceNoted bool
	// display has a line for each service. It is nil until the deploy waits for them all.
	display output.Display
	last    api.DeployProgress
	// isBrief is set on a terminal, where the output leaves out what stays as it is. shown has the services that have a
	// line there.
	isBrief bool
	shown   map[string]bool
	// log chooses the lines without a terminal.
	log progressLog
	// sitesTried is set once the sites serve, and sitesShown if the display has their addresses.
	sitesTried, sitesShown bool
}

// follow prints the progress of a deploy from its first state on, for as long as the options say, and returns its
// failure. The end of ctx only ends the watching.
func (plan *stackPlan) follow(ctx context.Context, first api.DeployProgress, progress progressFunc) error {
	watch, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	if limit := plan.o.waitTimeout; limit > 0 {
		var cancel context.CancelFunc
		watch, cancel = context.WithTimeoutCause(watch, limit, &waitTimeoutError{limit})
		defer cancel()
	}

	f := &follower{
		stackPlan: plan, isBrief: output.IsTerminal(plan.p.Out), shown: map[string]bool{}, log: progressLog{},
	}
	f.show(first)
	progress = askingAgain(progress, func(asked time.Time) {
		f.noteSilence(asked)
		_ = plan.node.Close() // only its idle connections, which go to the same manager
	})

	var fastest time.Duration
	var tasksTimer *time.Timer
	heard := time.Now()
	for quiet := 0; !f.hasSeenEnough(); quiet++ {
		if limit := plan.o.tasksTimeout; limit > 0 && f.last.Applied && tasksTimer == nil {
			tasksTimer = time.AfterFunc(limit, func() { giveUp(&waitTimeoutError{limit}) })
			defer tasksTimer.Stop()
		}

		pause := max(asking.Pause(quiet), min(10*fastest, converge.Poll))
		if ctxtime.Sleep(watch, pause) != nil {
			return f.leave(context.Cause(watch))
		}
		asked := time.Now()
		p, err := progress(watch, f.told, !plan.o.Detach)
		if took := time.Since(asked); fastest == 0 || took < fastest {
			fastest = took
		}
		switch {
		case watch.Err() != nil:
		case converge.Hiccup(err, heard):
			f.noteSilence(heard)
		case err != nil:
			return &command.IncompleteError{Err: err, Remaining: fmt.Sprintf("The outcome of deploy %d is unknown. "+
				"Run `meshswarm stack history %s` with a manager that answers.", f.last.Number, f.stack.Name)}
		default:
			if len(p.Messages) > 0 {
				quiet = 0
			}
			heard = time.Now()
			f.show(p)
			f.showSites(watch)
		}
	}
	return f.finish(ctx)
}

// noteSilence tells the user once that the node has not answered since heard, unless the silence is as short as an
// election.
func (f *follower) noteSilence(heard time.Time) {
	if time.Since(heard) < longSilence || f.silenceNoted {
		return
	}
	f.silenceNoted = true
	f.display = nil
	fmt.Fprintln(f.p.Err, "note: the node does not answer; this command keeps trying for a minute")
}

// hasSeenEnough reports whether the command may return. Unless it is detached, it watches a failed deploy until the
// end, so that it can say what runs afterwards.
func (f *follower) hasSeenEnough() bool {
	p := f.last
	isUnderWay := p.Applied || p.Waiting != ""
	return p.Phase == state.PhaseEnded || (f.o.Detach && isUnderWay)
}

func (f *follower) show(p api.DeployProgress) {
	f.last = p
	f.told += len(p.Messages)
	if len(p.Services) > 0 && !f.o.Detach {
		if f.display == nil {
			f.print(p.Messages)
			p.Messages = nil
			f.display = output.NewDisplay(f.p.Out, f.o.Quiet)
		}
		for _, s := range p.Services {
			if f.isShown(s) {
				f.display.Set(s.Name, output.OneLine(s.Text))
			}
		}
		f.display.Flush()
	}
	if len(p.Messages) > 0 {
		f.display = nil // it cannot redraw its lines above others
		f.print(p.Messages)
	}
}

// isShown reports whether a service gets a line of progress. On a terminal, one that stays as it is gets a line only
// from the time when the deploy waits for it.
func (f *follower) isShown(s api.ServiceProgress) bool {
	if !f.isBrief {
		return f.log.isDue(s, time.Now())
	}

	step := f.stepOf(s.Name)
	if !s.Ready || step == nil || step.changes() {
		f.shown[s.Name] = true
	}
	return f.shown[s.Name]
}

func (f *follower) print(messages []state.DeployMessage) {
	for _, m := range messages {
		switch {
		case f.isHidden(m):
		case m.Note && slices.Contains(f.notes, m.Text): // each service may cause the same one
		case m.Note:
			f.notes = append(f.notes, m.Text)
			fmt.Fprintln(f.p.Err, m.Text)
		case !m.Progress || !f.o.Quiet:
			fmt.Fprintln(f.p.Out, m.Text)
		}
	}
}

// isHidden reports whether a message announces a step that users are not shown, or repeats a warning that this command
// has printed with its place in the files.
func (f *follower) isHidden(m state.DeployMessage) bool {
	repeats := func(warning string) bool { return m.Note && strings.HasSuffix(warning, ": "+m.Text) }
	return slices.ContainsFunc(f.o.paths.Warnings, repeats) || slices.ContainsFunc(f.steps, func(s planStep) bool {
		return s.path != "" && m.Text == deploy.Announce(s.do, s.kind, s.name)
	})
}

// finish returns the error of a deploy that has gone wrong, or prints where its sites are.
func (f *follower) finish(ctx context.Context) error {
	p := f.last
	wasAnnounced := func(s state.StayedService) bool { return f.hasStayed(s.Name) }
	p.Stayed = slices.DeleteFunc(slices.Clone(p.Stayed), wasAnnounced)

	switch {
	case p.Outcome == state.DeployFailed:
		return f.report(p)
	case p.Outcome == state.DeploySuperseded:
		return errors.Join(f.report(p), differences(p))
	case len(p.Stayed) > 0:
		return &command.IncompleteError{Err: differences(p), Remaining: "Deploy again to apply the files."}
	case !p.Applied:
		fmt.Fprintln(f.p.Out, f.goesOn())
	}

	prunesAfterSuccess := f.safe && f.restores == nil && len(f.removed) > 0
	if prunesAfterSuccess && p.Phase != state.PhaseEnded {
		fmt.Fprintln(f.p.Err, "note: --prune removes the remaining services when the deploy has succeeded")
	}
	isUnchanged := p.Outcome == state.DeploySucceeded && !f.changesServices()
	if isUnchanged && f.isBrief {
		f.printUpToDate(ctx)
	} else if !f.sitesShown {
		f.printSites(ctx, f.p.Out)
	}
	f.removeVersionsWithKeys(ctx)
	f.warnOfFiles()
	return nil
}

// printUpToDate ends a deploy that has changed no service. It has room for the address of one site.
func (f *follower) printUpToDate(ctx context.Context) {
	fmt.Fprintf(f.p.Out, "Stack %s is up to date.\n", f.stack.Name)
	var sites strings.Builder
	f.printSites(ctx, &sites)
	if strings.Count(sites.String(), "\n") == 1 {
		fmt.Fprint(f.p.Out, sites.String())
	}
}

// goesOn tells the user how to find the outcome of a deploy that the command no longer watches.
func (f *follower) goesOn() string {
	return fmt.Sprintf("Deploy %d goes on in the background. `meshswarm stack history %s` shows its outcome.",
		f.last.Number, f.stack.Name)
}

// waitTimeoutError is the error when a command stops waiting.
type waitTimeoutError struct{ limit time.Duration }

func (e *waitTimeoutError) Error() string { return fmt.Sprintf("not all tasks run after %v", e.limit) }

// leave ends the watching early, because of a timeout or an interruption.
func (f *follower) leave(cause error) error {
	p := f.last
	if p.Outcome == state.DeployFailed {
		return f.report(p)
	}
	remaining := f.goesOn()
	if _, late := errors.AsType[*waitTimeoutError](cause); late {
		return &command.IncompleteError{Remaining: remaining,
			Err: fmt.Errorf("%w: %s (see `meshswarm stack ps %s`)", cause, awaited(p), f.stack.Name)}
	}
	fmt.Fprintln(f.p.Out, remaining)
	return &command.StatusError{Code: 1, Err: cause} // an unknown outcome is no success
}

// awaited says what a deploy is waiting for.
func awaited(p api.DeployProgress) string {
	var names []string
	for _, s := range p.Services {
		if !s.Ready {
			names = append(names, s.Name)
		}
	}
	if len(names) > 0 {
		return strings.Join(names, ", ")
	}
	return "the deploy waits for " + cmp.Or(p.Waiting, "the leader")
}
