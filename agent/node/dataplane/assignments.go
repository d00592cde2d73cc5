package dataplane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/site"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// assignmentsConfig holds the functions that apply and store assignments.
type assignmentsConfig struct {
	nodeID string
	// fence, which may be nil, receives new assignments before the other functions do (Config.Fence).
	fence func(state.Assignments)
	// egress, which may be nil, receives them before tables does.
	egress func(state.Assignments)
	// tables, peers and tasks take their part of new assignments; save writes them to disk.
	tables func(*netstack.Tables)
	peers  func([]mesh.Peer) error
	tasks  func(map[string]state.AssignedTask)
	save   func(state.Assignments) error
	log    *slog.Logger
	// sites may be nil.
	sites *site.Server
	// gates become Assignments.Gates. nil stands for new ones.
	gates *gate.Set
}

// Assignments holds what the leader assigned last, and applies it: first the tables of the data plane, then the mesh's
// peers, then the tasks, so that no task starts before its packets can be routed.
type Assignments struct {
	assignmentsConfig
	// Gates stand before the services that may sleep, or are being started.
	Gates *gate.Set

	dirty chan struct{} // capacity 1: there is something to save

	// applying serializes changes: the newest assignments must also be the last that are applied.
	applying sync.Mutex
	applied  *state.Assignments // the last ones, if any; guarded by applying
	networks builtNetworks      // guarded by applying

	// saving is held while the assignments are written, so that older ones never replace newer ones.
	saving sync.Mutex

	mu      sync.Mutex
	current state.Assignments
	synced  chan struct{} // closed with the first assignments of a session
	first   sync.Once
}

func newAssignments(c assignmentsConfig) *Assignments {
	return &Assignments{
		assignmentsConfig: c,
		Gates:             cmp.Or(c.gates, gate.NewSet()),
		dirty:             make(chan struct{}, 1),
		networks:          builtNetworks{},
		synced:            make(chan struct{}),
	}
}

// AssignmentsWithoutPlane returns Assignments that route no packets, for a swarm in one process.
func AssignmentsWithoutPlane(c Config) *Assignments { return newAssignments(c.assignments()) }

// assignments returns the part of an assignmentsConfig that needs no Plane.
func (c Config) assignments() assignmentsConfig {
	return assignmentsConfig{
		nodeID: c.NodeID,
		fence:  c.Fence,
		tables: func(*netstack.Tables) {},
		peers:  func([]mesh.Peer) error { return nil },
		tasks:  c.Tasks,
		save:   datadir.AssignmentsSaver(c.Settings.DataDir, c.Seal),
		log:    c.Settings.Logger,
	}
}

// Hold makes a the present assignments without applying them.
func (as *Assignments) Hold(a state.Assignments) {
	as.mu.Lock()
	defer as.mu.Unlock()
	as.current = a
}

// Synced returns a channel that is closed once the first assignments from the leader have been applied.
func (as *Assignments) Synced() <-chan struct{} { return as.synced }

// Restore applies the assignments on disk, unless others have been applied: so the data plane works before a manager
// is found. Tasks continue as they were.
func (as *Assignments) Restore(a state.Assignments) {
	as.applying.Lock()
	defer as.applying.Unlock()
	if as.applied == nil && len(a.Nodes) > 0 {
		as.applyLocked(a, func() {})
	}
}

// Assign applies new assignments from a session, and calls inForce once the data plane routes by them. The list of
// tasks is saved before the worker receives it. After a crash, the file therefore names every container that this node
// has created, and none is removed as a leftover. Each order to stop a task is saved first, too, or a node without a
// leader might start that task again. So is each change of what a task may reach.
func (as *Assignments) Assign(a state.Assignments, inForce func()) {
	had := as.Get().Tasks
	as.apply(a, func() {
		inForce()
		if maps.EqualFunc(had, a.Tasks, equalAfterCrash) {
			return
		}
		as.saving.Lock()
		defer as.saving.Unlock()
		if err := as.save(a); err != nil {
			as.log.Warn("keep the assignments on disk", "err", err)
		}
	})
	as.first.Do(func() { close(as.synced) })
	wakeup.Send(as.dirty)
}

// equalAfterCrash reports whether a restarted node could use either version of a task.
func equalAfterCrash(a, b state.AssignedTask) bool {
	sameLabels := maps.Equal(a.ServiceLabels, b.ServiceLabels)
	sameList := sameLabels || egress.In(a.ServiceLabels).Equal(egress.In(b.ServiceLabels))
	return equallyStopped(a, b) && sameList && a.Machine.Equal(b.Machine)
}

// equallyStopped reports whether both versions of a task, or neither, have the order to stop.
func equallyStopped(a, b state.AssignedTask) bool {
	stop := state.Rank(swarm.TaskStateShutdown)
	return (state.Rank(a.Task.DesiredState) >= stop) == (state.Rank(b.Task.DesiredState) >= stop)
}

// apply applies a; between is called after the data plane's part and before the tasks' part.
func (as *Assignments) apply(a state.Assignments, between func()) {
	as.applying.Lock()
	defer as.applying.Unlock()
	as.applyLocked(a, between)
}

func (as *Assignments) applyLocked(a state.Assignments, between func()) {
	concernsTasks := as.applied == nil || assign.ConcernsTasks(*as.applied, a)
	as.applied = &a
	as.Hold(a)
	if as.fence != nil {
		as.fence(a)
	}
	if as.egress != nil {
		as.egress(a)
	}
	v := view{Assignments: a, self: as.nodeID, built: as.networks}
	specs, members := v.gates()
	as.Gates.Apply(specs, members, func() { as.route(v) })
	between()
	if concernsTasks {
		as.tasks(a.Tasks)
	}
}

// route gives the sites, the stack and the mesh their parts of the assignments.
func (as *Assignments) route(v view) {
	t := v.tables()
	if as.sites != nil {
		as.sites.Assign(v.Assignments) // before its ports open
		v.addSites(t, as.sites)
	}
	as.tables(t)

	peers, err := v.peers()
	if err = errors.Join(err, as.peers(peers)); err != nil {
		as.log.Error("set the mesh's peers", "err", err)
	}
}

// Clear deletes all assignments, also those on disk: the node is not a member any more.
func (as *Assignments) Clear(path string) error {
	as.apply(state.Assignments{}, func() {})
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("forget the assignments: %w", err)
	}
	return nil
}

// Get returns the assignments; they are shared and must not be changed.
func (as *Assignments) Get() state.Assignments {
	as.mu.Lock()
	defer as.mu.Unlock()
	return as.current
}

// nextMeshKey returns this node's next public key as the leader has announced it to all nodes; "" if there is none.
func (as *Assignments) nextMeshKey() string { return as.Get().Nodes[as.nodeID].Mesh.NextKey }

// Network returns an assigned network, for sandboxes.
func (as *Assignments) Network(id string) (state.AssignedNetwork, bool) {
	n, ok := as.Get().Networks[id]
	return n, ok
}

// Managers returns the managers' control addresses in the assignments.
func (as *Assignments) Managers() []string {
	var out []string
	for n := range maps.Values(as.Get().Nodes) {
		if n.ControlAddr != "" {
			out = append(out, n.ControlAddr)
		}
	}
	return out
}

// IsManager reports whether a mesh address is a manager's.
func (as *Assignments) IsManager(a netip.Addr) bool {
	for n := range maps.Values(as.Get().Nodes) {
		if n.Mesh.Addr == a {
			return n.ControlAddr != ""
		}
	}
	return false
}

// saveEvery is the shortest time between two writes of the assignments.
const saveEvery = time.Second

// Run keeps the newest assignments on disk.
func (as *Assignments) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return as.SaveNow()
		case <-as.dirty:
		}
		if err := as.SaveNow(); err != nil {
			as.log.Warn("keep the assignments on disk", "err", err)
		}
		if ctxtime.Sleep(ctx, saveEvery) != nil {
			return as.SaveNow()
		}
	}
}

// SaveNow writes the assignments to disk, if there are any.
func (as *Assignments) SaveNow() error {
	as.saving.Lock()
	defer as.saving.Unlock()
	a := as.Get()
	if len(a.Nodes) == 0 {
		return nil
	}
	return as.save(a)
}
