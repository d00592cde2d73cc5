package agent

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/csi"
	"github.com/meshswarm/meshswarm/agent/docker"
	"github.com/meshswarm/meshswarm/agent/sandbox"
	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/raft/state"
)

// buildWorker constructs what runs tasks on the engine.
func (m *membership) buildWorker() (err error) {
	s := m.settings
	if err := m.buildImages(); err != nil {
		return err
	}
	m.clusterVolumes, err = csi.NewNode(csi.NodeConfig{
		Dir:     s.path(csiDir),
		Engine:  m.engine,
		Content: m.content,
		Logger:  s.Logger,
	})
	if err != nil {
		return err
	}
	m.executor, err = docker.New(docker.Config{
		Client:         m.engine,
		NodeID:         m.member.identity.NodeID(),
		SwarmID:        m.member.identity.SwarmID(),
		Hostname:       s.Hostname,
		Renamed:        s.hostname,
		RuntimeWhy:     m.daemon.runtime().Why,
		Dir:            s.DataDir,
		Networks:       m.assignments.network,
		MTU:            DefaultMTU,
		Network:        m.taskAttacher,
		PublishAddr:    s.publish,
		HostAddr:       s.advertise.Addr(),
		Kind:           s.kind,
		Content:        m.content,
		ClusterVolumes: m.clusterVolumes,
		Images:         m.images,
		Pulling:        m.images.Fetching,
		VolumesChanged: func() { m.facts.volumesChanged() },
		Answered:       func(err error) { m.facts.engine.answered(err) },
		Logger:         s.Logger,
		Registry:       s.Registry,
	})
	if err != nil {
		return err
	}
	m.orphans = m.newOrphans()
	m.worker, err = task.NewWorker(task.Config{
		Executor: m.executor,
		Drain:    m.newDrainer().drain,
		Dir:      s.path(tasksDir),
		Sealer:   m.seal,
		Logger:   s.Logger,
		Registry: s.Registry,
		Permit: func(ctx context.Context, t state.AssignedTask) error {
			if err := m.orphans.permit(ctx, t); err != nil {
				return err
			}
			return hostPorts{m.netstack.PortFree, m.executor.Publisher}.permit(ctx, t)
		},
		Sever: func(id string) bool {
			_, givenUp := m.facts.engine.state()
			if givenUp {
				m.taskAttacher.Detach(id)
			}
			return givenUp
		},
		Report: func(id string, st swarm.TaskStatus) { m.session.Report(id, st) },
	})
	return err
}

// newDrainer constructs what delays a task's stop signal for its clients.
func (m *membership) newDrainer() drainer {
	return drainer{
		awaitApplied: func(ctx context.Context, index uint64) error { return m.session.WaitForIndex(ctx, index) },
		awaitIdle:    m.netstack.WaitIdle,
		served:       m.assignments.served,
		traffic: func(ctx context.Context, task string) (sandbox.Traffic, error) {
			return sandbox.ReadTraffic(ctx, m.settings.path(sandboxesDir, task))
		},
	}
}

func (m *membership) newOrphans() *orphans {
	s := m.settings
	return &orphans{
		hostname: s.Hostname,
		engine:   m.executor,
		nodes:    func() map[string]state.AssignedNode { return m.assignments.get().Nodes },
		removed: func(ctx context.Context, ids []string) ([]string, error) {
			return m.leader().RemovedNodes(ctx, ids)
		},
		begun: time.Now(),
		log:   s.Logger,
		wake:  make(chan struct{}, 1),
	}
}
