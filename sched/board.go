package sched

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lib/keyheap"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/sched/internal/placement"
)

// board is the leader's own copy of the store, indexed for its parts. It already includes the changes of the current
// pass. It changes only through set and unset: by commits, by drafts (draft.go), and when refused drafts are reverted.
type board struct {
	// jump is how far the clock went back before this board was made. corrected has the results of past.
	jump      time.Duration
	corrected map[int64]time.Time

	since time.Time // the start of the term
	now   time.Time // of the current pass
	index uint64    // of the newest commit on the board
	news  bool      // commits were added since the start of the last pass

	cluster        *state.Cluster
	nodes          map[string]*nodeInfo
	networks       map[string]*networkInfo
	services       map[string]*serviceInfo
	tasks          map[string]*taskInfo
	ports          map[portKey]string // published ingress ports: service ID
	data           *placement.Map     // where the data of tasks lives
	clusterVolumes *clusterVolumes    // cluster volumes
	sets           *volumeSets        // volumes with copies, or on the move
	mesh           *pool              // the nodes' mesh addresses
	ingress        *networkInfo       // the network of published ports; nil if there is none

	draft draft
	pass  int // counts the passes

	// Pending work. These sets follow from the objects' states:
	unallocated     map[string]struct{} // tasks that wait for addresses
	unassigned      taskList            // tasks that wait for a node
	reapable        map[string]struct{} // tasks that have ended
	withoutSubnet   map[string]struct{} // networks without a subnet
	removedNetworks map[string]struct{} // networks pending deletion
	withoutMeshAddr map[string]struct{} // nodes without a mesh address
	removedNodes    map[string]struct{} // nodes that do not exist and still have tasks that have not ended
	blocked         map[string]struct{} // services whose endpoint could not be allocated
	awaitingTurn    map[string]struct{} // services of stopped stacks that wait for others; checked in each pass
	// These marks are set by changes, and cleared by the part that handles them:
	dirty          map[string]struct{}   // services to reconcile
	ending         map[string]struct{}   // services that may have leftovers to delete
	historyGrown   map[placeKey]struct{} // places with more history than before
	newUnallocated map[string]struct{}   // the part of unallocated that was not tried yet
	newUnassigned  []*taskInfo           // the part of unassigned that was not tried yet
	orphanAt       map[string]time.Time  // when the tasks of nodes that are down are given up

	wake             *keyheap.Heap[placeKey, time.Time] // places (or, with no place, services) to check later
	badDisks         set                                // nodes that get only tasks for which there is no other
	waitingForVolume *keyheap.Heap[string, time.Time]   // until when tasks wait for the node with their data
	held             map[string]time.Time               // until when nodes get no new tasks
	// as they were when their tasks were last checked; nil if unknown
	changedNodes   map[string]*state.Node
	global         map[string]struct{} // services that need a task on each node
	autoRebalanced map[string]struct{} // services with automatic rebalancing
	// When the next address becomes available that a task waits for; zero if none.
	cooldownEnd time.Time
	// An address, a port or a subnet may have become free: try all of unallocated.
	freed        bool
	capacity     bool // a node may accept more tasks than before: try all of unassigned
	lacksAddress bool // a task in unassigned would have a node, but no address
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
		since:            at,
		now:              at,
		index:            v.Index(),
		news:             true,
		wake:             keyheap.New[placeKey](time.Time.Before),
		badDisks:         set{},
		waitingForVolume: keyheap.New[string](time.Time.Before),
		nodes:            map[string]*nodeInfo{},
		networks:         map[string]*networkInfo{},
		services:         map[string]*serviceInfo{},
		tasks:            make(map[string]*taskInfo, len(tasks)),
		ports:            map[portKey]string{},
		clusterVolumes:   newClusterVolumes(),
		unallocated:      set{},
		reapable:         set{},
		withoutSubnet:    set{},
		removedNetworks:  set{},
		withoutMeshAddr:  set{},
		removedNodes:     set{},
		blocked:          set{},
		awaitingTurn:     set{},
		dirty:            set{},
		ending:           set{},
		historyGrown:     map[placeKey]struct{}{},
		newUnallocated:   set{},
		orphanAt:         map[string]time.Time{},
		held:             map[string]time.Time{},
		changedNodes:     map[string]*state.Node{},
		global:           set{},
		autoRebalanced:   set{},
	}
	b.data = placement.New(boardTasks{b}, placementRules{}, v)
	b.sets = newVolumeSets(b, v)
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
		b.sets.take(commits[len(commits)-1].View, c.Changes)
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
			r.clusterVolumes = b.clusterVolumes
			r.defaultLog(b.logDriver())
			r.followBinds(s.service, b.allNodes)
			s.revisions[o.SpecVersion] = r
			r.data = b.data.AddSpec(o, r.constraints.match)
			b.touch(o.ServiceID)
		}
	case *state.ClusterVolume:
		b.clusterVolumes.set(o.ID, o)
		b.capacity = true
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
		b.forget(s)
	case *state.ClusterVolume:
		b.clusterVolumes.set(o.ID, nil)
		b.capacity = true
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
		b.capacity = true
	}
	b.cluster = c
	b.data.SetCluster(c)
	b.freed = true
	for _, s := range b.services {
		for _, r := range s.revisions {
			b.capacity = r.defaultLog(b.logDriver()) || b.capacity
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
		b.freed = true
	}
}

func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
