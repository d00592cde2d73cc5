package converge

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// Poll is the usual time between two polls of the swarm.
	Poll = 200 * time.Millisecond
	// The pause between two verdicts is twice as long as the last one took, within these bounds. A large service must
	// leave the leader time for other work.
	shortestPause, longestPause = 100 * time.Millisecond, 2 * time.Second
)

// Options says what a command waits for.
type Options struct {
	Change api.ChangeKind
	Quiet  bool
	// Replicas is the number that the user has asked for, if any. OwnSpec is set if the user has asked for the tasks'
	// spec. The wait fails if somebody else changes that.
	Replicas *uint64
	OwnSpec  bool
	// Moves are the tasks that a rebalance moves to other nodes.
	Moves []state.Move
	// Serving, unless it is nil, is called once when all tasks run, and may add lines to the display.
	Serving func(output.Display)
}

// Wait shows the progress of a service until the leader says that its change has succeeded or failed. Ctrl-C (or
// SIGTERM) ends the wait, not the change. If the swarm goes on with the change, the error is a
// *command.IncompleteError.
func Wait(ctx context.Context, p *command.Program, node *client.Client, service string, what Options) error {
	d := newDrawing(output.NewDisplay(p.Out, what.Quiet), what)
	v, err := follow(ctx, api.New(node), service, d)
	d.show.Close()
	if err != nil {
		return withNextStep(err, api.Overdue, cmp.Or(v.Service, service))
	}

	if v.Failure != nil {
		return failureOf(ctx, node, v)
	}
	for _, text := range v.Warnings {
		fmt.Fprintln(p.Err, "warning:", text)
	}
	return nil
}

// follow draws verdicts until one has an outcome. It returns the last one, even with an error.
func follow(ctx context.Context, leader api.Client, service string, d *drawing) (last api.Verdict, _ error) {
	change := api.AwaitedChange{Kind: d.Change, Replicas: d.Replicas}
	heard := time.Now()
	for {
		asked := time.Now()
		v, err := leader.Verdict(ctx, service, change)
		switch {
		case ctx.Err() != nil:
			return last, context.Cause(ctx)
		case api.IsUnknownRoute(err): // an old manager has been elected
			return last, errOldManagers
		case Hiccup(err, heard):
		case err != nil:
			return last, err
		default:
			last, heard = v, time.Now()
			change.Since = v.Since
			if d.OwnSpec {
				change.SpecVersion = cmp.Or(change.SpecVersion, v.SpecVersion)
			}
			d.draw(v)
		}

		if last.Ready || last.Failure != nil {
			return last, nil
		}
		if ctxtime.Sleep(ctx, min(max(2*time.Since(asked), shortestPause), longestPause)) != nil {
			return last, context.Cause(ctx)
		}
	}
}
