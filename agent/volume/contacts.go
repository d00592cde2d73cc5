package volume

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

// A keeper records when it has last heard from each holder, and whether it has stopped or restarted since. When a
// holder is down, the leader decides from that whether a failover has to wait for it (sched/volumeset/outage.go).

const (
	// contactsFile, in Config.Dir, has the contacts by the IDs of their sets.
	contactsFile = "contacts.json"
	// heardStep is how far the times of a holder's last sign of life may lag, on a keeper's disk and in the store.
	heardStep = time.Minute
)

// contact is state.KeeperContact for one set, with the last stop that its holder has announced.
type contact struct {
	Heard   time.Time        `json:"Heard,omitzero"`
	Restart string           `json:"Restart,omitempty"`
	Orderly bool             `json:"Orderly,omitempty"`
	Stop    state.HolderStop `json:"Stop,omitzero"`
}

// contacts holds the node's contact with the holder of each set. Its methods are safe for concurrent use.
type contacts struct {
	dirty chan struct{} // capacity 1: the file is out of date
	// saving is held while the file is written.
	saving sync.Mutex

	mu    sync.Mutex
	bySet map[string]contact
	// restart is the Restart of a set without an entry.
	restart string
}

// loadContacts reads the contacts that the node's previous process has saved. Without a saved contact, the node counts
// as having crashed.
func (n *Node) loadContacts() {
	var stored map[string]contact
	err := jsonfile.Read(filepath.Join(n.cfg.Dir, contactsFile), &stored)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.log.Warn("read when this node has last heard from the holders of its copies", "err", err)
		stored = nil
	}
	c := &n.contacts
	c.mu.Lock()
	defer c.mu.Unlock()
	if !n.cfg.Upgraded {
		c.restart = n.runID
	}
	c.bySet = map[string]contact{}
	for id, x := range stored {
		if !n.cfg.Upgraded {
			x.Restart = n.runID
		}
		c.bySet[id] = x
	}
}

// keepContacts saves the contacts when they change, until ctx ends.
func (n *Node) keepContacts(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			n.saveContacts()
			return
		case <-n.contacts.dirty:
			n.saveContacts()
		}
	}
}

// Stopped records that the node's process is shutting down cleanly, and not for an upgrade. Call it after Run.
func (n *Node) Stopped() {
	n.mu.Lock()
	n.lulls.stopping = true
	n.mu.Unlock()
	n.saveContacts()
}

func (n *Node) saveContacts() {
	c := &n.contacts
	c.saving.Lock()
	defer c.saving.Unlock()
	n.mu.Lock()
	a, stopping := n.assigned, n.lulls.stopping
	n.mu.Unlock()
	all, loaded := c.forFile(a, stopping)
	path := filepath.Join(n.cfg.Dir, contactsFile)
	var err error
	switch {
	case !loaded:
	case len(all) == 0:
		_ = os.Remove(path) // most nodes have none, and entries of other sets do no harm
	default:
		if err = os.MkdirAll(n.cfg.Dir, 0o700); err == nil {
			err = durable.WriteJSON(path, all)
		}
	}
	if err != nil {
		n.log.Warn("store when this node has last heard from the holders of its copies", "err", err)
	}
}

// forFile returns the contacts that the next process needs.
func (c *contacts) forFile(a state.Assignments, stopping bool) (_ map[string]contact, loaded bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bySet == nil {
		return nil, false
	}
	if isKnown := len(a.Nodes) > 0; isKnown {
		maps.DeleteFunc(c.bySet, func(id string, _ contact) bool { return a.VolumeSets[id].ID == "" })
	}
	for id, s := range a.VolumeSets {
		if s.Policy.Failover > 0 {
			c.bySet[id] = c.getLocked(id)
		}
	}
	all := maps.Clone(c.bySet)
	for id, x := range all {
		x.Orderly = x.Orderly || stopping
		all[id] = x
	}
	return all, true
}

func (c *contacts) get(id string) contact {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.getLocked(id)
}

func (c *contacts) getLocked(id string) contact {
	if x, ok := c.bySet[id]; ok {
		return x
	}
	return contact{Restart: c.restart}
}

// hear records a sign of life from a set's holder, and the stop that it has announced, if any.
func (n *Node) hear(id string, stop state.HolderStop) {
	c := &n.contacts
	c.mu.Lock()
	was := c.getLocked(id)
	now := contact{Heard: time.Now().Round(0), Stop: was.Stop}
	isOvertaken := stop.Run == was.Stop.Run && stop.Final == ""
	if stop.Run != "" && !isOvertaken {
		now.Stop = stop
	}
	c.bySet[id] = now
	c.mu.Unlock()
	isNews := was.Restart != "" || was.Orderly || was.Stop != now.Stop
	if isNews || !was.Heard.Truncate(heardStep).Equal(now.Heard.Truncate(heardStep)) {
		wakeup.Send(c.dirty)
	}
	if isNews {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.notifyLocked()
	}
}

// hearQuestion records a node's request for promises as a sign of life, for the sets whose holder is the sender.
func (n *Node) hearQuestion(from string, q lease.Question) {
	a, _ := n.assignments()
	for id := range q.Epochs {
		if from != "" && a.VolumeSets[id].Holder == from {
			n.hear(id, state.HolderStop{Run: q.Stopping, Final: q.Finals[id]})
		}
	}
}

// tellContact reports, on a keeper, what it knows about a holder that is down.
func (s *set) tellContact(v *state.VolumeSet) {
	isLost := !s.n.isUp(v.Holder)
	isAsked := isLost && v.Policy.Failover > 0 && slices.Contains(v.Keepers, s.n.cfg.NodeID)
	c := s.n.contacts.get(s.id)
	s.tell(v, func(r *state.VolumeSetReport) {
		r.Contact, r.Stop = nil, state.HolderStop{}
		if isAsked {
			r.Contact = &state.KeeperContact{Heard: c.Heard, Restart: c.Restart, Orderly: c.Orderly}
			r.Stop = c.Stop
		}
	})
}

// hearSelf reports whether the holder serves under a lease. If so, it records a contact with itself, which it needs
// when a move turns it into a keeper.
func (s *set) hearSelf(v *state.VolumeSet) bool {
	serves := v.Policy.Failover > 0 && s.n.Fence.serves(s.id)
	if serves {
		s.n.hear(s.id, state.HolderStop{})
	}
	return serves
}

// noteAlive adds the ID of the holder's process to its report. isUnseen means that the holder serves while a keeper
// does not answer. The report then also says when it last served, because that keeper cannot know.
func (s *set) noteAlive(status *state.HolderStatus, isUnseen bool) {
	status.Run = s.n.runID
	if isUnseen {
		status.Served = time.Now().UTC().Truncate(heardStep)
	}
}

// missesKeeper reports whether a keeper of a set has not answered the last requests for a promise.
func (f *Fence) missesKeeper(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.leases[id]
	due := f.cfg.Now() - lease.Time(2*maxAskPause+askTimeout)
	return l != nil && slices.ContainsFunc(f.assigned.VolumeSets[id].Keepers,
		func(keeper string) bool { return l.Keepers[keeper] < due })
}

// withStop adds to a question for a keeper that this node is stopping, and which snapshots contain all its writes.
func (n *Node) withStop(q lease.Question) lease.Question {
	n.mu.Lock()
	stopping, stopped := n.lulls.stopping, n.lulls.stopped
	sets := maps.Clone(n.sets)
	n.mu.Unlock()
	if !stopping {
		return q
	}
	q.Stopping, q.Finals = n.runID, map[string]string{}
	for id := range q.Epochs {
		if s := sets[id]; s != nil && stopped {
			v, _ := s.view()
			final, _ := s.final(v)
			q.Finals[id] = final.snapshot
		}
	}
	return q
}

// tellKeepers sends the keepers the final snapshot's ID when the holder stops, so that they can pass it on to a later
// leader. The ID travels in a request for a promise (withStop).
func (s *set) tellKeepers(ctx context.Context, v *state.VolumeSet, watch *keeperWatch) {
	if v.Policy.Failover == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	for _, keeper := range slices.DeleteFunc(s.n.up(v.Keepers), watch.silent) {
		asking.Go(func() { // a keeper that misses it has stopped, and waits for this node
			_, _ = s.n.askKeeper(keeper)(ctx, lease.Question{Epochs: map[string]uint64{s.id: v.Epoch}})
		})
	}
}
