package agent

import (
	"cmp"
	"context"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/imageupkeep"
	"github.com/meshswarm/meshswarm/agent/node/orphans"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/csi"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// buildExecutor constructs what gives tasks their images, volumes and containers.
func (m *membership) buildExecutor() (err error) {
	s := m.settings
	if m.images, err = m.newImageExchange(); err != nil {
		return err
	}
	content := func(ctx context.Context, task string, kind state.Kind, id string) ([]byte, state.ContentForm, error) {
		return m.session.content(ctx, task, kind, id)
	}
	m.clusterVolumes, err = csi.NewNode(csi.NodeConfig{
		Dir:     s.Path(datadir.CSI),
		Engine:  m.engine,
		Content: content,
		Logger:  s.Logger,
	})
	if err != nil {
		return err
	}
	m.taskLogs = m.newTaskLogs()
	m.directories = directories.New(directories.Config{
		File: s.Path(directories.File), Level: m.member.level, Logger: s.Logger,
		IsEmpty: func(ctx context.Context, path string) (bool, error) { return m.disk.IsEmpty(ctx, path) },
	})
	m.executor, err = executor.New(executor.Config{
		Client:         m.engine,
		NodeID:         m.nodeID,
		SwarmID:        m.member.identity.SwarmID(),
		Hostname:       s.Hostname,
		Renamed:        s.Name,
		RuntimeWhy:     cmp.Or(m.builtin, &builtin{}).runtime.Why,
		Dir:            s.DataDir,
		Networks:       m.assignments.Network,
		MTU:            config.DefaultMTU,
		Network:        m.plane.Tasks,
		PublishAddr:    s.Publish,
		HostAddr:       s.Advertise.Addr(),
		Kind:           s.Kind,
		Content:        content,
		ClusterVolumes: m.clusterVolumes,
		Images:         m.images,
		Pulling:        m.images.Fetching,
		VolumesChanged: func() { m.facts.VolumesChanged() },
		Directories:    m.directories,
		AwaitPaths:     func(ctx context.Context, t state.AssignedTask) error { return m.volumes.Admit(ctx, t) },
		Admit:          m.admit,
		Removing:       func(name string) func() { return m.ledger.Removing(name) },
		Incomplete:     func() []string { return m.disk.Incomplete() },
		Answered:       func(err error) { m.facts.Watch.Answered(err) },
		BeforeRemoval:  m.taskLogs.BeforeRemoval,
		Logger:         s.Logger,
		Registry:       s.Registry,
	})
	if err != nil {
		return err
	}
	m.imageUpkeep = m.newImageUpkeep()
	m.uploads = m.newUploadCache()
	m.space = m.newSpaceKeeper()
	m.ledger = m.newLedger()
	m.buildVolumes()
	m.scratch = m.newScratch()
	return nil
}

// buildWorker constructs what takes each task through its states.
func (m *membership) buildWorker() (err error) {
	s := m.settings
	m.orphans = orphans.New(orphans.Config{
		Hostname: s.Hostname,
		Engine:   m.executor,
		Nodes:    func() map[string]state.AssignedNode { return m.assignments.Get().Nodes },
		Removed: func(ctx context.Context, ids []string) ([]string, error) {
			return m.managers.leader().RemovedNodes(ctx, ids)
		},
		Log: s.Logger,
	})
	m.worker, err = worker.New(worker.Config{
		Executor:   m.executor,
		Drain:      m.plane.Drain,
		Dir:        s.Path(datadir.Tasks),
		Sealer:     m.seal,
		Logger:     s.Logger,
		Registry:   s.Registry,
		Permit:     m.permit,
		Listeners:  m.plane.Listeners,
		HasVolumes: m.executor.HasVolumes,
		Sever: func(id string) bool {
			_, givenUp := m.facts.Watch.State()
			if givenUp {
				m.plane.Tasks.Detach(id)
			}
			return givenUp
		},
		Report: func(id string, st swarm.TaskStatus) {
			m.session.Report(id, st)
			m.taskLogs.Changed(st)
			m.load.TaskChanged()
		},

		Probe:          m.plane.Probe,
		HasHealthCheck: m.executor.HasHealthCheck,
		Leaderless:     &worker.Leaderless{Assignments: m.assignments.Get, UnnamedVolumes: m.executor.UnnamedVolumes},

		PostgresIsStarting: m.plane.PostgresIsStarting,
		StopsElsewhere: func(services []string) bool {
			return m.session.connected.Load() && dataplane.StopsElsewhere(m.assignments.Get(), m.nodeID, services)
		},
	})
	return err
}

// admit implements executor.Config.Admit.
func (m *membership) admit(ctx context.Context, t state.AssignedTask) error {
	if err := m.volumes.Admit(ctx, t); err != nil {
		return err
	}
	return m.ledger.Admit(ctx, t)
}

// permit implements worker.Config.Permit: it returns an error while volumes, other containers or host ports keep a task
// from starting.
func (m *membership) permit(ctx context.Context, t state.AssignedTask) error {
	if err := m.volumes.Permit(t); err != nil {
		return err
	}
	if err := m.disk.CheckBinds(t.Binds(swarm.NodeDescription{Hostname: m.settings.Name()})); err != nil {
		return worker.Temporary(err)
	}
	if err := m.orphans.Permit(ctx, t); err != nil {
		return err
	}
	if err := m.executor.Permit(ctx, t); err != nil {
		return err
	}
	return dataplane.HostPorts{Free: m.plane.Stack.PortFree, Holder: m.executor.Publisher}.Permit(ctx, t)
}

// newImageExchange constructs the node's part in the exchange of images.
func (m *membership) newImageExchange() (*imagecopy.Exchange, error) {
	fetched := &imagecopy.Fetched{
		Engine: m.engine,
		Path:   m.settings.Path(datadir.FetchedImages),
		Label:  projectfiles.LabelSwarm + "=" + m.member.identity.SwarmID(),
	}
	var layers imagecopy.LayerStore
	if m.builtin != nil {
		layers = engine.ImageStore(m.builtin.engine)
	}
	return imagecopy.New(imagecopy.Config{
		Engine:   m.engine,
		Layers:   layers,
		Dir:      m.settings.Path(datadir.Layers),
		Listen:   meshport.Listener(m.plane.Stack, meshport.Images),
		Dial:     m.plane.Stack.DialPeer,
		Peers:    func() []imagecopy.Peer { return imagePeers(m.assignments.Get(), m.nodeID) },
		Runs:     func(nodeID, name string) bool { return m.imageUpkeep.RunsImage(nodeID, name) },
		Recorded: func(name string) *state.Image { return m.imageUpkeep.Recorded(name) },
		DownNode: func(nodeID string) (name string, isDown bool) {
			n := m.assignments.Get().Nodes[nodeID]
			return n.Hostname, n.Down
		},
		OffSite: func(ctx context.Context, id string) (*snapshot.ImageReader, error) {
			return m.imageUpkeep.OpenOffSite(ctx, id)
		},
		BackupID: func(name string) string { return m.imageUpkeep.BackupID(name) },
		Needs:    func(keys []string) (needed, known bool) { return m.imageUpkeep.NeedsImage(keys) },
		Fetched:  fetched,
		Logger:   m.settings.Logger,
		Registry: m.settings.Registry,
	})
}

// imagePeers returns the other nodes that are up, and so can be asked for an image.
func imagePeers(a state.Assignments, self string) []imagecopy.Peer {
	var out []imagecopy.Peer
	for id, n := range a.Nodes {
		if id != self && !n.Down && n.Mesh.Addr.IsValid() {
			out = append(out, imagecopy.Peer{
				ID: id, Hostname: n.Hostname, Addr: n.Mesh.Addr, Manager: n.ControlAddr != "",
			})
		}
	}
	return out
}

func (m *membership) newImageUpkeep() *imageupkeep.Upkeep {
	return imageupkeep.New(imageupkeep.Config{
		NodeID:   m.nodeID,
		Executor: m.executor,
		Exchange: m.images,
		AskRegistry: func(ctx context.Context, name, auth string) error {
			_, err := m.askRegistry(ctx, name, auth)
			return err
		},
		Cluster: m.supervisor.Cluster,
	})
}
