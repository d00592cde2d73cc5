package agent

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs/logstore"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/facts"
	"github.com/meshswarm/meshswarm/agent/node/stats"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/gcpolicy"
	"github.com/meshswarm/meshswarm/netstack"
)

// nodeMeter reads the parts of a node for its stats.Sampler.
type nodeMeter struct {
	nodeID, dataDir string
	plane           *dataplane.Plane
	worker          *worker.Worker
	facts           *facts.Facts
	logs            *logstore.Store
	status          *statusReporter
	shutdownRisk    func() (string, time.Duration) // may be nil
}

// newSampler returns what measures this node for the managers.
func (m nodeMeter) newSampler(builtin bool) *stats.Sampler {
	return stats.NewSampler(stats.SamplerConfig{
		Root:       os.DirFS("/"),
		Containers: func() map[string]stats.Container { return runningContainers(m.worker) },
		Builtin:    builtin,
		Memory:     engine.Memory,
		Traffic:    m.traffic,
		Describe:   m.describe,
	})
}

// newLoadMeter returns what measures this node for the stacks that sleep.
func newLoadMeter(w *worker.Worker, assignments *dataplane.Assignments, builtin bool) *stats.LoadMeter {
	sleepers := func() map[string]stats.Container {
		assigned, containers := assignments.Get(), runningContainers(w)
		maps.DeleteFunc(containers, func(id string, _ stats.Container) bool {
			sleep := assigned.Services[assigned.Tasks[id].Task.ServiceID].Sleep
			return sleep == nil || sleep.After == 0
		})
		return containers
	}

	return stats.NewLoadMeter(stats.SamplerConfig{
		Root: os.DirFS("/"), Containers: sleepers, Builtin: builtin, Memory: engine.Footprint,
	}, gcpolicy.Headroom)
}

func runningContainers(w *worker.Worker) map[string]stats.Container {
	out := map[string]stats.Container{}
	for id, st := range w.Statuses() {
		if st.State == swarm.TaskStateRunning || st.State == swarm.TaskStateStarting {
			c := cmp.Or(st.ContainerStatus, &swarm.ContainerStatus{})
			out[id] = stats.Container{ID: c.ContainerID, PID: c.PID}
		}
	}
	return out
}

func (m nodeMeter) traffic() (map[string]stats.Counts, []stats.PairReport) {
	counts := func(c netstack.Counts) stats.Counts {
		return stats.Counts{
			Sent: c.Sent, Received: c.Received, Connections: c.Connections, Refusals: c.Refusals,
			Retransmissions: c.Retransmissions, Handshakes: c.Handshakes, RTT: uint64(c.RTT),
		}
	}
	t := m.plane.Stack.Traffic()
	tasks := make(map[string]stats.Counts, len(t.Tasks))
	for id, c := range t.Tasks {
		tasks[id] = counts(c)
	}
	pairs := make([]stats.PairReport, 0, len(t.Pairs))
	for p, c := range t.Pairs {
		pairs = append(pairs, stats.PairReport{From: p.From, To: p.To, Counts: counts(c)})
	}
	return tasks, pairs
}

// describe adds the node's disk, engine, sites and paths to a report.
func (m nodeMeter) describe(r *stats.Report) {
	r.DiskFree = uint64(freeBytes(m.dataDir))
	r.NoBoot = config.NoBoot(m.dataDir)
	if m.shutdownRisk != nil {
		var stopTime time.Duration
		r.ShutdownRisk, stopTime = m.shutdownRisk()
		r.StopSeconds = stopTime.Seconds()
	}
	r.Pace = control.PaceOf(m.status.get())
	r.Disks = m.facts.Disks()
	r.LogsNotKept = logsNotKept(m.logs)
	r.EngineError, _ = m.facts.Watch.State()
	r.Sites = m.plane.Web.Counts()
	r.RefusedBalancer = m.plane.Web.RefusedBalancer()
	budget := m.plane.Budget.State()
	r.TrafficBudget = api.TrafficBudget{
		Size: uint64(budget.Size), Used: uint64(budget.Used), Refusals: budget.Refusals, Refusing: budget.Refusing,
	}
	for _, s := range budget.Shortages {
		shortage := api.Shortage{Service: s.Service, Cause: string(s.Cause), Count: s.Count}
		if s.Destination.IsValid() {
			shortage.Destination = s.Destination.String()
		}
		r.Shortages = append(r.Shortages, shortage)
	}
	for _, p := range m.plane.MachinePorts() {
		r.MachinePorts = append(r.MachinePorts, api.MachinePort(p))
	}
	paths := m.plane.Paths()
	for id, n := range m.plane.Assignments.Get().Nodes {
		switch {
		case id == m.nodeID:
		case n.Down || !m.plane.Mesh.Reachable(n.Mesh.Addr):
			r.Unreached = append(r.Unreached, id)
		case paths[n.Mesh.PublicKey].Relay != "":
			r.Relayed = append(r.Relayed, id)
		}
	}
	slices.Sort(r.Unreached)
	slices.Sort(r.Relayed)
}
