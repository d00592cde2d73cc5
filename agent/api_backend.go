package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/apiserver"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/leave"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// returnTime is how long requests may wait for a node that has just started to be back in its swarm.
	returnTime = 10 * time.Second
	// leftTime limits how long Leave waits for the parts of the membership to stop.
	leftTime = time.Minute
)

// Status implements control.LocalNode.
func (d *daemon) Status() control.Status {
	d.mu.Lock()
	m, st, problem := d.current, d.state, d.problem
	returning := d.wasMember && time.Since(d.startedAt) < returnTime
	d.mu.Unlock()
	if m == nil {
		return control.Status{
			State:     st,
			Error:     problem,
			Hostname:  d.hostname,
			Rejoining: returning && st == swarm.LocalNodeStatePending,
		}
	}
	out := m.status.get()
	_, open := m.status.cluster()
	managerStarting := out.Manager && !open
	out.Rejoining = returning && (st == swarm.LocalNodeStatePending || managerStarting)
	if out.State == swarm.LocalNodeStateActive {
		out.State = st // pending until it is ready
	}
	return out
}

// Cluster implements control.LocalNode.
func (d *daemon) Cluster() (control.Cluster, bool) {
	if m := d.membership(); m != nil {
		return m.status.cluster()
	}
	return nil, false
}

// Assignments implements control.LocalNode.
func (d *daemon) Assignments() state.Assignments {
	if m := d.membership(); m != nil {
		return m.assignments.Get()
	}
	return state.Assignments{}
}

// member implements apiserver.Config.Member: it returns the parts of the current membership that the API calls, or
// false if there is no membership.
func (d *daemon) member() (apiserver.Member, bool) {
	m := d.membership()
	if m == nil {
		return apiserver.Member{}, false
	}
	ask := m.askRegistry
	if m.builtin != nil {
		ask = nil
	}
	return apiserver.Member{
		Forward:       m.managers,
		IsOldManager:  m.client.IsOldManager,
		Authority:     m.authority,
		Attacher:      m.containers,
		Dialer:        m.nodes,
		DescribeImage: m.images.Describe,
		ProvideImage:  m.images.Provide,
		AskRegistry:   ask,
		Backup:        m.jobs.backup.Write,
		Stats:         m.jobs.stats,
		VolumeArchive: m.disk.ServeArchive,
		Verifier:      m.jobs.verifier,
		Rehearse:      m.scratch.Serve,
		Check:         m.executor.Check,
		Space:         m.space,
		Uploads:       m.uploads,
		Volumes:       socketVolumes{m},
		ProjectFiles:  m.executor.ProjectFiles,
		Logs:          m.taskLogs.Search,
		Refusals:      m.refusals,
		Snapshots:     m.volumes.Source,
		Overlaps:      m.status.overlaps,
		LongestGrace:  m.status.longestGrace,
		Resolve:       dataplane.Resolve,
		DialAddr:      m.plane.Stack.DialOwnTask,
		TestWebhook:   m.jobs.notifier.Sender.Test,
	}, true
}

// Leave implements control.LocalNode. When it returns, the node can join another swarm.
func (d *daemon) Leave(ctx context.Context, force bool) error {
	m := d.membership()
	if m == nil {
		if !force && d.waitsForNetwork() {
			return errdefs.Unavailable(errors.New("this node waits for its network, so its swarm would not hear " +
				"that it leaves: use --force, and `meshswarm node rm --force` on a manager"))
		}
		_, err := d.submit(ctx, swarm.LocalNodeStateLocked, &order{cfg: d.cfg, purge: true})
		return err
	}
	if err := m.leaver.Leave(ctx, force); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, leftTime)
	defer cancel()
	return d.await(ctx, swarm.LocalNodeStateInactive)
}

func (d *daemon) waitsForNetwork() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.awaitsAddr
}

// Down implements control.LocalNode.
func (d *daemon) Down(ctx context.Context) error { return d.downWithin(ctx, leave.Unhurried) }

// downWithin is Down with limits on its waits.
func (d *daemon) downWithin(ctx context.Context, limits leave.Limits) error {
	if err := d.noteRestarts(ctx); err != nil {
		d.cfg.Logger.Warn("note the containers with a restart policy: they will stay stopped", "err", err)
	}

	if m := d.membership(); m != nil {
		return m.leaver.Down(ctx, limits)
	}
	var err error
	if d.builtin != nil { // a locked node has tasks, too
		if err = stopContainers(ctx, d.engine); err != nil {
			err = fmt.Errorf("%w: %w", control.ErrStillRunning, err)
		}
	}
	wakeup.Send(d.down)
	return err
}

// await returns when the node is in the wanted state, or cannot reach it any more.
func (d *daemon) await(ctx context.Context, want swarm.LocalNodeState) error {
	for {
		d.mu.Lock()
		now, moved := d.state, d.stateChanged
		d.mu.Unlock()
		if now == want {
			return nil
		}
		select {
		case <-moved:
		case <-d.ended:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// usage returns the function that measures a task's container, because Docker reports no statistics for a container in
// a sandbox's network. It returns nil for the built-in engine, which does report them.
func (d *daemon) usage() func(pid int) (*container.StatsResponse, error) {
	if d.cfg.UsesBuiltin() {
		return nil
	}
	return func(pid int) (*container.StatsResponse, error) { return executor.CgroupStats(os.DirFS("/"), pid) }
}

// newAPI constructs the server of the socket.
func (d *daemon) newAPI() (*apiserver.Server, error) {
	var upgrader apiserver.Upgrader
	if d.upgrader != nil {
		upgrader = d.upgrader
	}
	return apiserver.New(apiserver.Config{
		Upgrader:     upgrader,
		Sockets:      d.sockets,
		Socket:       d.cfg.Socket,
		TCP:          listen.TCP{Addr: d.cfg.APIAddr, Certs: d.cfg.APICerts, WaitForAddr: d.wasMember},
		Node:         d,
		Engine:       d.engine,
		StackBuilder: d.stackBuilder,
		Member:       d.member,
		NewToken:     manager.NewToken,
		NewSpec:      manager.DefaultSpec,
		NewUnlockKey: newUnlockKey,
		Usage:        d.usage(),
		DataDir:      d.cfg.DataDir,
		StartError:   d.builtin.startError,
		Doctor:       d.doctor(),
		LogFile:      d.cfg.LogFile,
		Version:      d.cfg.Version,
		Logger:       d.cfg.Logger,
		Registry:     d.cfg.Registry,
	})
}

// refusals implements apiserver.Member.Refusals.
func (m *membership) refusals(serviceID string) (all []api.RefusedDestination) {
	for _, r := range m.plane.Refusals(serviceID) {
		all = append(all, api.RefusedDestination{
			Host: r.Host, Addr: r.Addr, Private: r.Private, Port: r.Port, Protocol: r.Protocol,
			Count: r.Count, Last: r.Last, Machine: r.Machine, StillOpen: r.StillOpen,
		})
	}
	return all
}
