package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/leave"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/state"
)

// restartFile, in the engine's directory, lists the containers with a restart policy that were stopped with the node.
// The node has to start them again, because the engine assumes that their user stopped them.
const restartFile = "restart"

// restartPatience is how long those containers wait for their networks.
const restartPatience = time.Hour

// downAtShutdown returns a context that ends after ctx. If the machine is shutting down then, the node first stops the
// containers of its built-in engine, as `meshswarm down` does, because systemd would kill them. A node with another
// engine only stops its tasks if replicated volumes or the order of depends_on need that.
func (d *daemon) downAtShutdown(ctx context.Context) (_ context.Context, release func()) {
	later, end := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		defer end(context.Cause(ctx))
		limits := leave.AtShutdown(time.Now(), d.stopTime())
		m := d.membership()
		stopsContainers := d.builtin != nil || (m != nil && (m.leaver.GuardsVolumes() || m.leaver.HasOrder()))
		if !stopsContainers || d.cfg.ShuttingDown == nil {
			return
		}
		if errors.Is(context.Cause(ctx), dataplane.ErrHandover) {
			return
		}
		if down, err := d.cfg.ShuttingDown(later); !down {
			if err != nil {
				d.cfg.Logger.Warn("ask whether the machine shuts down: containers keep running", "err", err)
			}
			return
		}
		d.cfg.Logger.Info("the machine shuts down: the node stops its containers")
		if m != nil {
			m.leaver.Sets.Stopping() // first of all: the node may have only moments to rule out a failover to old data
		}
		if err := d.downWithin(later, limits); err != nil {
			d.cfg.Logger.Warn("stop the containers", "err", err)
		}
	})
	return later, func() { stop(); end(nil) }
}

// stopTime returns how long a shutdown waits for the node, or zero if that is unknown.
func (d *daemon) stopTime() time.Duration {
	if d.cfg.ShutdownRisk == nil {
		return 0
	}

	risk, stopTime := d.cfg.ShutdownRisk()
	if risk == api.ShutdownUnordered {
		return 0
	}
	return stopTime
}

// noteRestarts writes restartFile.
func (d *daemon) noteRestarts(ctx context.Context) error {
	if d.builtin == nil {
		return nil
	}
	running, err := d.engine.ContainerList(ctx, container.ListOptions{})
	var ids []string
	for _, one := range running {
		if c, err := d.engine.ContainerInspect(ctx, one.ID); err == nil && !c.HostConfig.RestartPolicy.IsNone() {
			ids = append(ids, one.ID)
		}
	}
	if len(ids) == 0 {
		return err
	}
	return durable.WriteFile(filepath.Join(d.cfg.DataDir, datadir.Engine, restartFile), []byte(strings.Join(ids, "\n")))
}

// restartNoted starts the containers of restartFile. Those in the swarm's networks need the node's API, which refuses
// them until the node has reached a leader.
func (d *daemon) restartNoted(ctx context.Context) {
	path := filepath.Join(d.cfg.DataDir, datadir.Engine, restartFile)
	text, _ := os.ReadFile(path) // most starts find none
	waiting := strings.Fields(string(text))
	node, err := d.api.Client()
	if err != nil || len(waiting) == 0 {
		return
	}

	deadline := time.Now().Add(restartPatience)
	for attempt := 0; len(waiting) > 0; attempt++ {
		waiting = slices.DeleteFunc(waiting, func(id string) bool {
			err := node.ContainerStart(ctx, id, container.StartOptions{})
			if ctx.Err() != nil || (cerrdefs.IsConflict(err) && time.Now().Before(deadline)) {
				return false
			}
			if err != nil {
				d.cfg.Logger.Warn("start a container that was stopped with the node", "container", id, "err", err)
			}
			return true
		})

		backoff := ctxtime.Backoff{First: 100 * time.Millisecond, Max: 5 * time.Second}
		if len(waiting) > 0 && ctxtime.Sleep(ctx, backoff.Pause(attempt)) != nil {
			return
		}
	}
	_ = os.Remove(path)
}

// stopByHand stops the containers that users have run on the built-in engine: after `meshswarm down` there is no engine
// with which they could do it.
func stopByHand(ctx context.Context, c *client.Client) error {
	return stopThose(ctx, c, func(labels map[string]string) bool { return labels[state.LabelTask] == "" })
}

// stopContainers stops all containers of the built-in engine. Sandboxes come last, because they own the network
// namespaces of the other containers.
func stopContainers(ctx context.Context, c *client.Client) error {
	return errors.Join(
		stopThose(ctx, c, func(labels map[string]string) bool { return labels[state.LabelSandbox] == "" }),
		stopThose(ctx, c, func(map[string]string) bool { return true }))
}

// stopThose stops the running containers whose labels match, concurrently, each with its own signal and grace period.
func stopThose(ctx context.Context, c *client.Client, those func(labels map[string]string) bool) error {
	running, err := c.ContainerList(ctx, container.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the containers of the built-in engine: %w", err)
	}
	var g errgroup.Group
	for _, one := range running {
		if !those(one.Labels) {
			continue
		}
		g.Go(func() error {
			limit := leave.StopTime
			if whole, err := c.ContainerInspect(ctx, one.ID); err == nil && whole.Config.StopTimeout != nil {
				limit += time.Duration(max(0, *whole.Config.StopTimeout)) * time.Second
			}
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			if err := c.ContainerStop(ctx, one.ID, container.StopOptions{}); err != nil && !cerrdefs.IsNotFound(err) {
				return fmt.Errorf("stop container %.12s: %w", one.ID, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// endContainers stops all containers, and removes the containers of tasks that were running. Those tasks then count as
// failed. If they counted as complete, many restart policies would not replace them.
func endContainers(c *client.Client) error {
	ctx := context.Background()
	running, err := c.ContainerList(ctx, container.ListOptions{})
	if err := errors.Join(err, stopContainers(ctx, c)); err != nil {
		return err
	}
	for _, one := range running {
		if one.Labels[state.LabelTask] != "" && one.Labels[state.LabelSandbox] == "" {
			err = errors.Join(err, c.ContainerRemove(ctx, one.ID, container.RemoveOptions{RemoveVolumes: true}))
		}
	}
	return err
}
