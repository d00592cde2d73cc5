package sched

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/keyheap"
	"github.com/meshswarm/meshswarm/sched/locality"
	"github.com/meshswarm/meshswarm/state"
)

// board is the leader's own copy of the store, with indexes. It already includes the changes of the current pass, and
// changes only through set and unset: by commits, by drafts, and when refused drafts are reverted. It decides nothing.
// It only notes in the parts' queues what a change affects.
type board struct {
	// jump is how far the clock went back before this board was made. corrected caches the times that the method past
	// has corrected, by their stored value.
	jump      time.Duration
	corrected map[int64]time.Time

	since    time.Time  // the start of the term
	now      time.Time  // of the current pass
	pass     int        // counts the passes
	drafting bool       // a pass is in progress
	index    uint64     // of the newest commit on the board
	view     state.View // at that index, for what no pass changes: volume sets and deploys
	news     bool       // commits were added since the start of the last pass

	hasSession func(nodeID string) bool // Config.HasSession

	cluster        *state.Cluster
	nodes          map[string]*nodeInfo
	networks       map[string]*networkInfo
	services       map[string]*serviceInfo
	tasks          map[string]*taskInfo
	ports          map[portKey]string // published ingress ports: service ID
	data           *locality.Map      // where the data of tasks lives
	clusterVolumes *clusterVolumes
	sets           volumeSets   // volumes with copies, or on the move
	mesh           *pool        // the nodes' mesh addresses
	ingress        *networkInfo // the network of published ports; nil if there is none

	// fixed has the fixed addresses of the revisions that have some, by the revision's key.
	fixed map[string][]netip.Addr

	badDisks       set                  // nodes with a full or failing disk, which are chosen last
	held           map[string]time.Time // until when nodes get no new tasks
	global         set                  // services that need a task on each node
	autoRebalanced set                  // services with automatic rebalancing
	setAside       map[objectKey]aside  // objects that are too large to be changed

	toEnforce   enforcerQueue
	toAllocate  allocatorQueue
	toReconcile orchestratorQueue
	toPlace     schedulerQueue
	toReap      reaperQueue
}

type (
	placeKey struct {
		service string
		place   state.Place
	}
	portKey struct {
		proto swarm.PortConfigProtocol
		port  uint32
	}
	set = map[string]struct{}
)

func newBoard(v state.View, at time.Time) *board {
	tasks := v.Tasks()
	b := &board{
		since:          at,
		now:            at,
		index:          v.Index(),
		view:           v,
		news:           true,
		nodes:          map[string]*nodeInfo{},
		networks:       map[string]*networkInfo{},
		services:       map[string]*serviceInfo{},
		tasks:          make(map[string]*taskInfo, len(tasks)),
		ports:          map[portKey]string{},
		fixed:          map[string][]netip.Addr{},
		clusterVolumes: newClusterVolumes(),
		sets:           volumeSets{count: len(v.VolumeSets()), changed: true},
		badDisks:       set{},
		held:           map[string]time.Time{},
		global:         set{},
		autoRebalanced: set{},
		setAside:       map[objectKey]aside{},
		toEnforce: enforcerQueue{
			changedNodes: map[string]*state.Node{}, removedNodes: set{}, orphanAt: map[string]time.Time{},
		},
		toAllocate:  allocatorQueue{networks: set{}, nodes: set{}, tasks: set{}, newTasks: set{}},
		toReconcile: orchestratorQueue{services: set{}, timers: keyheap.New[placeKey](time.Time.Before)},
		toReap:      reaperQueue{tasks: set{}, places: map[placeKey]struct{}{}, services: set{}, networks: set{}},
	}
	b.data = locality.New(boardTasks{b}, placementRules{}, v)
	if c := v.Cluster(); c != nil {
		b.set(c)
	}
	setAll(b, v.Nodes())
	setAll(b, v.Networks())
	setAll(b, v.ClusterVolumes())
	room := len(tasks) // preallocates the maps, whatever the services need
	for _, s := range v.Services() {
		b.set(s)
		setAll(b, v.Revisions(s.ID))
		if n := min(replicas(s), room); n > 1 {
			b.services[s.ID].places = make(map[state.Place]*placeInfo, n)
			room -= n
		}
	}
	for _, t := range tasks {
		if b.service(t.ServiceID).service == nil { // outlived its service: its revisions did, too
			for _, r := range v.Revisions(t.ServiceID) {
				b.set(r)
			}
		}
		b.set(t)
	}
	return b
}

func setAll[O state.Object](b *board, objects []O) {
	for _, o := range objects {
		b.set(o)
	}
}

// take applies commits to the board.
func (b *board) take(commits []state.Commit) {
	b.news = b.news || len(commits) > 0
	for _, c := range commits {
		if c.Index <= b.index {
			continue
		}
		for _, ch := range c.Changes {
			if ch.New != nil {
				b.set(ch.New)
			} else if ch.Old != nil {
				b.unset(ch.Old)
			}
		}
		b.index = c.Index
		b.takeSets(commits[len(commits)-1].View, c.Changes)
	}
}

// get returns the version of o on the board, or nil.
func (b *board) get(o state.Object) state.Object {
	switch o := o.(type) {
	case *state.Cluster:
		if b.cluster != nil {
			return b.cluster
		}
	case *state.Node:
		if n := b.nodes[o.ID]; n != nil && n.node != nil {
			return n.node
		}
	case *state.Network:
		if n := b.networks[o.ID]; n != nil {
			return n.network
		}
	case *state.Service:
		if s := b.services[o.ID]; s != nil && s.service != nil {
			return s.service
		}
	case *state.Revision:
		if s := b.services[o.ServiceID]; s != nil && s.revisions[o.SpecVersion] != nil {
			return s.revisions[o.SpecVersion].Revision
		}
	case *state.Task:
		if t := b.tasks[o.ID]; t != nil {
			return t.Task
		}
	}
	return nil
}

// set adds an object, or replaces the one with its key.
func (b *board) set(o state.Object) {
	switch o := o.(type) {
	case *state.Cluster:
		b.setCluster(o)
	case *state.Node:
		b.setNode(o.ID, o)
	case *state.Network:
		b.setNetwork(o.ID, o)
	case *state.Service:
		b.setService(o.ID, o)
	case *state.Revision:
		s := b.service(o.ServiceID)
		if s.revisions[o.SpecVersion] == nil {
			r := newRevisionInfo(o)
			r.clusterVolumes, r.of = b.clusterVolumes, s
			r.defaultLog(b.logDriver())
			r.followBinds(s.service, b.allNodes, b.volumeSets)
			s.revisions[o.SpecVersion] = r
			r.data = b.data.AddSpec(o, r.constraints.Match)
			b.touch(o.ServiceID)
		}
		if addrs := state.TaskFixedAddresses(&o.Spec); addrs != nil {
			b.fixed[o.Key()] = addrs
		}
	case *state.ClusterVolume:
		b.clusterVolumes.set(o.ID, o)
		b.toPlace.retryAll = true
	case *state.Task:
		b.setTask(o.ID, o)
	}
}

// unset removes the object with o's key.
func (b *board) unset(o state.Object) {
	switch o := o.(type) {
	case *state.Node:
		b.setNode(o.ID, nil)
	case *state.Network:
		b.setNetwork(o.ID, nil)
	case *state.Service:
		b.setService(o.ID, nil)
	case *state.Revision:
		s := b.service(o.ServiceID)
		delete(s.revisions, o.SpecVersion)
		b.data.RemoveSpec(o.ServiceID, o.SpecVersion)
		if b.fixed[o.Key()] != nil {
			delete(b.fixed, o.Key())
			b.toAllocate.retryAll = true
		}
		b.forget(s)
	case *state.ClusterVolume:
		b.clusterVolumes.set(o.ID, nil)
		b.toPlace.retryAll = true
	case *state.Task:
		b.setTask(o.ID, nil)
	}
}

func (b *board) setCluster(c *state.Cluster) {
	if b.mesh == nil || b.cluster == nil || b.cluster.MeshSubnet != c.MeshSubnet {
		b.mesh = newPool(c.MeshSubnet, c.MeshSubnet)
		for _, n := range b.nodes {
			if n.node != nil {
				b.mesh.occupy(n.node.Mesh.Addr, n.node.ID, n.node.CreatedAt)
			}
		}
	}
	if b.cluster != nil && !slices.Equal(b.cluster.LostVolumes, c.LostVolumes) {
		b.toPlace.retryAll = true
	}
	if b.cluster != nil && b.cluster.Spec.Labels[state.LabelRestored] != c.Spec.Labels[state.LabelRestored] {
		b.toPlace.retryAll = true
	}
	if b.cluster.IsOnHold() != c.IsOnHold() {
		for id := range b.services {
			b.touch(id)
		}
	}
	b.cluster = c
	b.data.SetCluster(c)
	b.toAllocate.retryAll = true
	for _, s := range b.services {
		for _, r := range s.revisions {
			if r.defaultLog(b.logDriver()) {
				b.toPlace.retryAll = true
			}
		}
	}
}

// logDriver returns the log driver for tasks whose spec has none, or nil for the engine's default.
func (b *board) logDriver() *swarm.Driver {
	if b.cluster == nil {
		return nil
	}
	return b.cluster.Spec.TaskDefaults.LogDriver
}

// occupy and releaseAddr change the owner of an address in a network.
func (b *board) occupy(network string, a netip.Addr, owner string, since time.Time) {
	if n := b.networks[network]; n != nil {
		n.occupy(a, owner, since)
	}
}

func (b *board) releaseAddr(network string, a netip.Addr, owner string) {
	if n := b.networks[network]; n != nil && n.release(a, owner) {
		b.toAllocate.retryAll = true
	}
}

func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// informed postpones a deadline until the nodes have had reportsDue to report to this leader, so that nothing times out
// because of a report that was missed between two terms.
func (b *board) informed(deadline time.Time) time.Time {
	return later(deadline, b.since.Add(reportsDue))
}

// past corrects the stored time of a past event. A time in the future is from a clock that was fast. It is moved back
// by the jump that this leader has seen, and at least to the moment when the leader first reads it. So no wait is
// longer than its delay.
func (b *board) past(at time.Time) time.Time {
	if was, ok := b.corrected[at.UnixNano()]; ok {
		return was
	}
	if at.Sub(b.now) <= leastJump {
		return at
	}
	was := at.Add(-b.jump)
	if was.After(b.now) {
		was = b.now
	}
	if b.corrected == nil {
		b.corrected = map[int64]time.Time{}
	}
	b.corrected[at.UnixNano()] = was
	return was
}
