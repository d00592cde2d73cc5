package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	drainPoll = 500 * time.Millisecond
	// stuckTime is how long the leader may take to begin a move, and silentTime how long the managers may fail to
	// answer.
	stuckTime, silentTime = 3 * time.Second, time.Minute
)

// awaitDrain waits until a drained node runs no task, holds no replicated volume, and keeps no volume's only copy. It
// fails if the drain is stuck.
func awaitDrain(ctx context.Context, p *command.Program, node *client.Client, name string) error {
	id, err := command.NodeID(ctx, node, name)
	if err != nil {
		return err
	}
	copying := time.Now()
	for said, answered, moved := "", time.Now(), time.Now(); ; {
		left, err := askDrain(ctx, node, id)
		switch waits := left.String(); {
		case err != nil && time.Since(answered) > silentTime:
			return fmt.Errorf("the drain continues, but its progress is unknown: %w", err)
		case err != nil:
		case waits == "":
			return nil
		case left.stuck != nil && len(left.moving) == 0 && time.Since(moved) > stuckTime:
			return fmt.Errorf("volume %s %s", left.stuck.Name(),
				output.Printable(cmp.Or(left.stuck.Problem, "cannot move: see `meshswarm status`")))
		case left.waitsOnlyForCopy() && left.copy.obstacle != "" && time.Since(copying) > left.copy.patience():
			return left.copy
		default:
			if !left.waitsOnlyForCopy() || left.copy.obstacle == "" {
				copying = time.Now()
			}
			answered = time.Now()
			if len(left.moving) > 0 {
				moved = answered
			}
			if waits != said {
				said = waits
				fmt.Fprintln(p.Err, "waiting for", waits)
			}
		}
		if ctxtime.Sleep(ctx, drainPoll) != nil {
			return fmt.Errorf("the drain continues: `meshswarm node ps %s` shows what is left", name)
		}
	}
}

// undrained is what is left on a drained node.
type undrained struct {
	tasks  int
	moving []string
	// stuck is a volume set that should move, and does not.
	stuck *state.VolumeSet
	// copy is a volume set whose only copy is on the node.
	copy *onlyCopy
}

func (u undrained) waitsOnlyForCopy() bool {
	return u.copy != nil && u.stuck == nil && u.tasks+len(u.moving) == 0
}

func askDrain(ctx context.Context, node *client.Client, name string) (undrained, error) {
	n, _, err := node.NodeInspectWithRaw(ctx, name)
	if err != nil {
		return undrained{}, err
	}
	tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: filters.NewArgs(filters.Arg("node", n.ID))})
	if err != nil {
		return undrained{}, err
	}
	stats, err := api.New(node).Stats(ctx)
	if err != nil {
		return undrained{}, err
	}
	left := leftOn(n, tasks, stats.VolumeSets)
	left.copy, err = findOnlyCopy(ctx, node, n.ID, stats.VolumeSets)
	return left, err
}

func leftOn(n swarm.Node, tasks []swarm.Task, sets []*state.VolumeSet) (left undrained) {
	for _, t := range tasks { // the tasks of a node that is down never report their end
		isActive := state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateAssigned) && !state.Terminal(t.Status.State)
		if t.ServiceID != "" && isActive && n.Status.State != swarm.NodeStateDown {
			left.tasks++
		}
	}
	for _, s := range sets {
		switch {
		case s.Holder == n.ID && s.Change != nil, s.Arriving && s.FormerOn(n.ID) != nil:
			left.moving = append(left.moving, s.Volumes...)
		case s.Holder == n.ID && s.Replicated():
			left.stuck = s
		}
	}
	slices.Sort(left.moving)
	return left
}

// String says what the drain waits for, or "" if it is over.
func (u undrained) String() string {
	switch {
	case len(u.moving) > 0:
		return "volume " + strings.Join(u.moving, ", ") + " to move"
	case u.stuck != nil:
		return "volume " + u.stuck.Name() + " to move"
	case u.tasks > 0:
		return fmt.Sprintf("%d %s to end", u.tasks, output.Plural(u.tasks, "task"))
	case u.copy != nil:
		return "a copy of volume " + u.copy.Name() + " on another node"
	}
	return ""
}
