package swarmtest

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/apiserver"
	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/discovery"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/facts"
	"github.com/meshswarm/meshswarm/agent/node/stats"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/volume"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

var errNeedsLab = errors.New("a swarm in one process cannot do that: use a lab")

// agent is one process of a node. It connects the product's parts to the stand-ins, as agent/membership*.go connects
// them to a real machine, and decides nothing itself.
type agent struct {
	node     *Node
	settings config.Settings
	log      *slog.Logger
	sockets  *sockets
	seal     *secrets.Sealer
	uptime   func() lease.Time

	client        *rpc.Client
	assignments   *dataplane.Assignments
	announcements *discovery.Listener
	facts         *facts.Facts
	volumes       *volume.Node
	ledger        *volume.Ledger
	directories   *directories.Record
	worker        *worker.Worker
	load          *loadMeter
	session       *dispatch.Client
	connected     atomic.Bool

	api        *apiserver.Server
	supervisor *manager.Supervisor
	verifier   *keeper.Verifier
	collector  atomic.Pointer[stats.Collector]
}

// newAgent constructs an agent from the node's disk. ctx ends when the agent is killed.
func newAgent(ctx context.Context, n *Node, uptime func() lease.Time) (_ *agent, err error) {
	a := &agent{node: n, log: n.swarm.history.logger(n.Name), sockets: n.swarm.network.open(n.host), uptime: uptime}
	a.settings = config.Settings{
		DataDir: n.dir, Version: "test", Logger: a.log,
		Advertise: n.addr(controlPort),
		MeshAt:    n.addr(meshPort),
	}
	a.settings.Hostname, a.settings.EngineTimeout = n.Name, config.DefaultEngineTimeout
	if a.seal, err = secrets.NewSealer(n.identity.StorageKeys()...); err != nil {
		return nil, err
	}
	a.supervisor = a.newSupervisor(ctx)
	noImages := func(state.View) []state.BackupGap { return nil }
	a.verifier = &keeper.Verifier{Start: startTrial, ImageGaps: noImages, Logger: a.log}
	for _, step := range []func() error{a.buildNetwork, a.buildSession, a.buildWorker, a.buildAPI} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	last, err := datadir.LoadAssignments(n.dir, a.seal)
	a.assignments.Restore(last)
	return a, err
}

func (a *agent) run(ctx context.Context) error {
	defer a.client.Close()
	g, ctx := errgroup.WithContext(ctx)
	for _, part := range []func(context.Context) error{
		a.assignments.Run, a.announcements.Run, a.facts.Run, a.volumes.Run, a.worker.Run, a.session.Run,
		a.api.Run, a.serveTaskProxy, a.supervisor.Run, a.load.run,
	} {
		g.Go(func() error { return part(ctx) })
	}
	a.volumes.Fence.Run(ctx)
	return g.Wait()
}

func (a *agent) identity() *secrets.Identity { return a.node.identity }

// managers returns the managers' control addresses, this node's own first.
func (a *agent) managers() (addrs []string) {
	for _, m := range a.node.swarm.Managers {
		addr := m.addr(controlPort).String()
		if m == a.node {
			addrs = slices.Insert(addrs, 0, addr)
		} else {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

func (a *agent) buildNetwork() (err error) {
	a.assignments = dataplane.AssignmentsWithoutPlane(dataplane.Config{
		Settings: a.settings,
		NodeID:   a.node.ID,
		Seal:     a.seal,
		Fence: func(assigned state.Assignments) {
			a.sockets.joinMesh(assigned.Nodes[a.node.ID].Mesh.Addr)
			a.volumes.Assign(assigned)
			a.facts.Assign(assigned)
		},
		Tasks: func(tasks map[string]state.AssignedTask) { a.worker.Assign(tasks) },
	})
	a.announcements = &discovery.Listener{
		Listen:    meshport.Listener(a.sockets, meshport.Announce),
		IsManager: a.assignments.IsManager,
		Announced: func() { a.session.Follow(a.announcements.Leader()) },
		Logger:    a.log,
	}
	a.client, err = rpc.NewClient(rpc.ClientConfig{Identity: a.identity, Dial: a.sockets.dialTCP})
	return err
}

func (a *agent) buildSession() (err error) {
	a.directories = a.newDirectories()
	a.ledger = a.newLedger()
	a.load = newLoadMeter(a)

	withoutDisk := a.settings
	withoutDisk.DataDir = "" // the free space of the test's machine must not matter
	a.facts = facts.New(facts.Config{
		Settings:   withoutDisk,
		Level:      func() int { return state.Level },
		Engine:     reportedEngine{a.node.engine, a.ledger, a.directories},
		StartError: func() string { return "" },
		HasSets:    func() bool { return a.volumes.HasSets() },
		Measure:    a.measure,
		MeshKey:    a.node.meshKey,
		Trusts:     a.identity().Trusts,
		Changed:    func() { a.session.Refresh() },
	})
	a.session, err = dispatch.NewClient(dispatch.ClientConfig{
		RPC:      a.client,
		Managers: a.managers,
		Facts: func() dispatch.Facts {
			f := a.facts.Get()
			f.Disk = state.Disk{Volumes: freeSpace, Snapshots: freeSpace}
			return f
		},
		Watch:   a.facts.WatchSources,
		Handler: sessionHandler{a.assignments, a},
		Usage:   a.assignments.Gates,
		Load:    a.load,
		Connected: func(addr string) {
			if addr != "" {
				a.worker.ReportAll()
			}
			a.connected.Store(addr != "")
		},
		Logger: a.log,
	})
	return err
}

func (a *agent) buildWorker() (err error) {
	a.volumes = a.newVolumes()
	a.worker, err = worker.New(worker.Config{
		Executor: a.node.engine,
		Dir:      a.settings.Path(datadir.Tasks),
		Sealer:   a.seal,
		Report:   a.session.Report,
		Permit:   func(_ context.Context, t state.AssignedTask) error { return a.volumes.Permit(t) },
		Drain: func(ctx context.Context, t state.AssignedTask) error {
			return a.session.WaitForIndex(ctx, t.Task.Modified)
		},
		Sever: func(string) bool {
			_, givenUp := a.facts.Watch.State()
			return givenUp
		},
		Logger: a.log,
	})
	return err
}

func (a *agent) newVolumes() *volume.Node {
	engine := a.node.engine
	return volume.New(volume.Config{
		NodeID: a.node.ID,
		Dir:    a.settings.Path(datadir.Snapshots),
		Disk:   a.node.disk,
		Listen: meshport.Listener(a.sockets, meshport.Volumes),
		Dial:   a.sockets.dial,
		Leader: a.leader().Lease,
		Report: a.session.ReportVolumeSet,
		OffSite: func(ctx context.Context, set string) ([]byte, error) {
			content, err := a.session.Content(ctx, dispatch.ContentRequest{Kind: state.KindVolumeSet, ID: set})
			return content.Data, err
		},
		Save: a.assignments.SaveNow,
		Exec: func(context.Context, string, string) error { return errNeedsLab },
		RunningSince: func(id string) (since time.Time) {
			if status := a.worker.Statuses()[id]; status.State == swarm.TaskStateRunning {
				since = status.Timestamp
			}
			return since
		},
		Rename:   func(context.Context, string, string, map[string]string) error { return errors.ErrUnsupported },
		Free:     func() int64 { return freeSpace },
		Idle:     engine.volumeIdle,
		Remove:   a.removeVolume,
		Prefetch: func(ctx context.Context, _ string) error { return engine.call(ctx) },
		Attached: func() []string { return slices.Collect(maps.Keys(engine.running())) },
		Now:      a.uptime,
		Logger:   a.log,

		Directories: a.directories,
	})
}

// sessionHandler implements dispatch.Handler.
type sessionHandler struct {
	*dataplane.Assignments
	agent *agent
}

func (h sessionHandler) Logs(ctx context.Context, req dispatch.LogRequest) (io.ReadCloser, error) {
	out, _, err := h.agent.node.engine.Logs(ctx, req.TaskID, req.Options)
	return out, err
}

func (h sessionHandler) Volumes(ctx context.Context, req state.VolumeRequest) (answer state.VolumeAnswer, err error) {
	engine := h.agent.node.engine
	if err := engine.call(ctx); err != nil {
		return answer, err
	}

	switch req.Do {
	case state.VolumesList:
		answer.Volumes = engine.listVolumes()
	case state.VolumesCreate:
		answer.Volumes, err = engine.createVolume(ctx, req.Name, req.Labels)
	case state.VolumesRemove:
		err = h.agent.removeOrGiveUp(ctx, req.Name)
	case state.VolumesPrune:
		answer.Volumes, err = h.agent.pruneVolumes(ctx, req.All, req.Keep)
	default:
		err = errNeedsLab
	}
	return answer, err
}
