package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

const (
	// steadyTime is how long all must stay healthy after a reboot. At first, the managers may not know yet that the
	// machine's tasks have ended.
	steadyTime = 10 * time.Second
	// rebootPoll is the pause between two looks, and lookTime the limit of one: a machine that is off answers nothing.
	rebootPoll, lookTime = time.Second, 20 * time.Second
)

// await calls look until it has found nothing to wait for during steady. It prints what it waits for. If the time runs
// out, the error ends with remedy.
func (r *rebooting) await(
	ctx context.Context, m *machine, steady time.Duration, remedy string, look func(context.Context) (waitsFor string),
) error {
	began := time.Now()
	for said, since := "", began; ; {
		limited, cancel := context.WithTimeout(ctx, lookTime)
		waitsFor := look(limited)
		cancel()

		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case waitsFor == "" && time.Since(since) >= steady:
			return nil
		case waitsFor == "":
		case time.Since(began) > r.timeout:
			return fmt.Errorf("gave up after %s, waiting for %s: %s", r.timeout, output.Printable(waitsFor), remedy)
		default:
			since = time.Now()
			if waitsFor != said {
				said = waitsFor
				r.say(m, "waiting for %s", waitsFor)
			}
		}

		if err := ctxtime.Sleep(ctx, rebootPoll); err != nil {
			return err
		}
	}
}

// awaitMoves waits until a drained node has only pinned tasks, and none of its volumes is moving.
func (r *rebooting) awaitMoves(ctx context.Context, m *machine) error {
	const remedy = "see `meshswarm node ps`, and run this command again with a longer --timeout"
	return r.await(ctx, m, 0, remedy, func(ctx context.Context) string {
		_, others, err1 := tasksOn(ctx, r.swarm, m.id)
		stats, err2 := api.New(r.swarm).Stats(ctx)
		if err := errors.Join(err1, err2); err != nil {
			return r.passOverManager()
		}

		left := leftOn(swarm.Node{ID: m.id}, others, stats.VolumeSets)
		left.stuck = nil // its tasks are pinned
		return left.String()
	})
}

// awaitHealth waits until the machine's node and all managers are up, and the services are healthy.
func (r *rebooting) awaitHealth(ctx context.Context, m *machine, steady time.Duration) error {
	const remedy = "`meshswarm status` says why. Fix that, or add --ignore SERVICE, and run this command again"
	return r.await(ctx, m, steady, remedy, func(ctx context.Context) string {
		nodes, err1 := r.swarm.NodeList(ctx, swarm.NodeListOptions{})
		services, err2 := unhealthyServices(ctx, r.swarm)
		if err := errors.Join(err1, err2); err != nil {
			return r.passOverManager()
		}

		if i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return isAwaited(n, m) }); i >= 0 {
			return "node " + nodes[i].Description.Hostname + " to be ready"
		}
		if unhealthy := r.withoutIgnored(services); len(unhealthy) > 0 {
			return describeHealth(unhealthy)
		}
		return ""
	})
}

// isAwaited reports whether a node is away, and is a manager or part of the reboots.
func isAwaited(n swarm.Node, m *machine) bool {
	_, isRebooted := unfinishedReboot(n)
	if n.ManagerStatus == nil && !isRebooted && n.ID != m.id {
		return false
	}

	needsNoEngine := n.Spec.Availability == swarm.NodeAvailabilityDrain
	isUp := n.Status.State == swarm.NodeStateReady || (needsNoEngine && n.Status.State == swarm.NodeStateDisconnected)
	isUnreachable := pointer.Value(n.ManagerStatus).Reachability == swarm.ReachabilityUnreachable
	return !isUp || isUnreachable
}

func (r *rebooting) withoutIgnored(services []swarm.Service) []swarm.Service {
	return slices.DeleteFunc(services, func(s swarm.Service) bool {
		return slices.Contains(r.unhealthy, s.Spec.Name) || r.ignore.Get(s.Spec.Name)
	})
}

// passOverManager makes the next request try another manager, and returns what the command waits for meanwhile.
func (r *rebooting) passOverManager() (waitsFor string) {
	r.PassOverManager(r.swarm)
	return "a manager to answer"
}
