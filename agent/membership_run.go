package agent

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/node/dataplane"
)

// run runs all parts until ctx ends or one of them fails. If ctx ends with dataplane.ErrHandover, the membership is
// released: its data plane goes on, and the caller has to close it.
func (m *membership) run(ctx context.Context) (released bool, err error) {
	if err := checkEngine(ctx, m.engine); err != nil {
		if !m.member.resumed {
			return false, err
		}
		m.settings.Logger.Warn("tasks wait for the container engine", "err", err)
	}
	took, err := m.takeover.adopt(ctx, m.plane)
	if err != nil {
		return false, fmt.Errorf("take over the data plane: %w", err)
	}
	m.plane.Start(ctx, took)
	outer := ctx
	g, ctx := errgroup.WithContext(ctx)
	run := func(fn func(context.Context) error) { g.Go(func() error { return fn(ctx) }) }
	run(m.plane.Follow)
	run(m.requests.Run)
	run(m.managers.announcements.Run)
	run(m.managers.gossip.Run)
	run(m.images.Run)
	run(m.imageUpkeep.KeepOnTwoNodes)
	run(m.imageUpkeep.WatchLogins)
	run(m.space.Run)
	run(func(ctx context.Context) error { return serveTaskProxy(ctx, m.plane, m.sampler, m.taskProxy) })
	run(func(ctx context.Context) error { return runKeyring(ctx, m.siteKeys, m.plane) })
	run(m.executor.Run)
	run(m.clusterVolumes.Run)
	run(m.worker.Run)
	run(m.load.Run)
	run(m.logStore.Run)
	run(m.taskLogs.Run)
	run(m.orphans.Run)
	run(m.disk.Run)
	run(m.volumes.Run)
	run(m.assignments.Run)
	run(m.facts.Run)
	run(func(ctx context.Context) error {
		return m.nodes.reportUnreached(ctx, m.session.connected.Load, m.facts.SetUnreached)
	})
	run(m.address.run)
	run(m.dialer.run)
	run(m.renewer.run)
	run(m.plane.Rekeyer.Run)
	run(m.supervisor.Run)
	run(m.last.run)
	run(m.session.run)
	run(m.status.awaitReady)
	err = g.Wait()
	m.logStore.Close()
	released = errors.Is(context.Cause(ctx), dataplane.ErrHandover)
	if !released {
		m.close()
	}
	if wasStopped := outer.Err() != nil; wasStopped && !released {
		m.volumes.Stopped()
	}
	return released, err
}

// close stops the data plane, and closes the client that it used to reach managers.
func (m *membership) close() {
	m.plane.Close()
	m.client.Close()
}
