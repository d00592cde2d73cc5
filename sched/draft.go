package sched

import (
	"iter"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// draft collects the changes of the current pass, and applies each to the board at once. It keeps the objects as they
// were before, in the order of their first change, so that a refused batch can be reverted.
type draft struct {
	b *board

	unit    int // counts the calls of together
	entries []draftEntry
	seen    map[objectKey]struct{} // the objects in entries, except tasks: see taskInfo.pass
	specs   map[objectKey]struct{} // the objects whose user-defined spec has changed
}

// maxOps is the maximum number of changes in a batch (Swarm uses the same).
const maxOps = 200

type objectKey struct {
	kind state.Kind
	key  string
}

type draftEntry struct {
	any  state.Object // some version of the object, to identify it
	was  state.Object // the version before the pass, or nil if the pass created it
	unit int
}

// batch is a part of a draft, with what is needed to revert it.
type batch struct {
	state.Batch
	entries []draftEntry
}

// begin starts a pass.
func (d *draft) begin(at time.Time) {
	b := d.b
	b.now = at
	b.awake()
	b.endHolds()
	b.pass++
	b.drafting = true
	d.entries = nil
	d.seen, d.specs = map[objectKey]struct{}{}, map[objectKey]struct{}{}
}

// together starts a new unit: the changes from here to the next call are proposed in one batch.
func (d *draft) together() { d.unit++ }

// put drafts an object. The caller must not use it afterwards, or share it.
func (d *draft) put(o state.Object) {
	if t, ok := o.(*state.Task); ok {
		d.putTask(t)
		return
	}
	d.remember(o)
	d.b.set(o)
}

// putTask is put for a task.
func (d *draft) putTask(t *state.Task) {
	b := d.b
	i := b.tasks[t.ID]
	if i == nil {
		d.entries = append(d.entries, draftEntry{t, nil, d.unit})
		b.setTask(t.ID, t)
		b.tasks[t.ID].pass = b.pass
		return
	}
	d.change(i, t)
}

// change drafts the next version of a task that is on the board.
func (d *draft) change(i *taskInfo, t *state.Task) {
	if i.pass != d.b.pass {
		i.pass = d.b.pass
		d.entries = append(d.entries, draftEntry{t, i.Task, d.unit})
	}
	d.b.changeTask(i, t)
}

// putSpec drafts a service with another spec. Updates by clients that have seen the previous one will be out of
// sequence.
func (d *draft) putSpec(s *state.Service) {
	d.put(s)
	d.specs[objectKey{s.Kind(), s.Key()}] = struct{}{}
}

// drop drafts the deletion of an object that is on the board.
func (d *draft) drop(o state.Object) {
	d.remember(o)
	d.b.unset(o)
}

// remember records the version of an object from before the pass, unless the pass has changed it already.
func (d *draft) remember(o state.Object) {
	b := d.b
	if t, ok := o.(*state.Task); ok {
		if i := b.tasks[t.ID]; i == nil || i.pass == b.pass {
			return
		}
		d.entries = append(d.entries, draftEntry{o, b.get(o), d.unit})
		return
	}
	id := objectKey{o.Kind(), o.Key()}
	if _, ok := d.seen[id]; ok {
		return
	}
	d.seen[id] = struct{}{}
	d.entries = append(d.entries, draftEntry{o, b.get(o), d.unit})
}

// setStatus drafts a task's new status.
func (d *draft) setStatus(t *state.Task, s swarm.TaskState, message, err reason.Message) *state.Task {
	c := *t
	c.Status.Timestamp, c.Status.State = d.b.now, s
	c.SetMessages(message, err)
	d.put(&c)
	return &c
}

// setDesired drafts a task's new desired state. A task without a node has nothing to stop, so it ends immediately.
func (d *draft) setDesired(t *state.Task, s swarm.TaskState) *state.Task {
	if state.Rank(t.DesiredState) >= state.Rank(s) {
		return t
	}
	if s == swarm.TaskStateRemove {
		d.keepHostname(t)
	}
	c := *t
	c.DesiredState = s
	c.Unreachable = false
	if state.Rank(s) >= state.Rank(swarm.TaskStateShutdown) && !wasAssigned(t) {
		c.Status = swarm.TaskStatus{Timestamp: d.b.now, State: swarm.TaskStateShutdown,
			Message: "shutdown before it was assigned", Err: t.Status.Err}
	}
	d.put(&c)
	return &c
}

// end finishes a pass, and splits its draft into batches of up to limit changes. If there are several, the early
// batches contain what tasks rely on (subnets, virtual IPs), and the late batches may be proposed only after the early
// ones were accepted.
func (d *draft) end(limit int) (early, late []batch) {
	var first, rest []draftEntry
	for e := range units(d.entries) {
		if slices.ContainsFunc(e, func(e draftEntry) bool { return e.any.Kind() == state.KindTask }) {
			rest = append(rest, e...)
		} else {
			first = append(first, e...)
		}
	}
	if len(first)+len(rest) <= limit {
		early = d.cut(append(first, rest...), limit)
	} else {
		early, late = d.cut(first, limit), d.cut(rest, limit)
	}
	d.b.drafting = false
	d.entries, d.seen, d.specs = nil, nil, nil
	return early, late
}

// units yields the runs of entries that belong together.
func units(entries []draftEntry) iter.Seq[[]draftEntry] {
	return func(yield func([]draftEntry) bool) {
		for len(entries) > 0 {
			n := 1
			for n < len(entries) && entries[n].unit == entries[0].unit {
				n++
			}
			if !yield(entries[:n:n]) {
				return
			}
			entries = entries[n:]
		}
	}
}

// cut splits entries into batches of up to limit changes. A larger unit stays whole, unless it exceeds maxOps.
func (d *draft) cut(entries []draftEntry, limit int) []batch {
	var out []batch
	var cur batch
	flush := func() {
		if len(cur.Ops) > 0 {
			cur.Time = d.b.now
			out = append(out, cur)
		}
		cur = batch{}
	}
	for unit := range units(entries) {
		if len(cur.Ops)+len(unit) > limit {
			flush()
		}
		for _, e := range unit {
			if op, ok := d.op(e); ok {
				cur.Ops = append(cur.Ops, op)
				cur.entries = append(cur.entries, e)
			}
			if len(cur.Ops) == maxOps {
				flush()
			}
		}
	}
	flush()
	return out
}

// op returns the change for an entry, or false if the pass has both created and deleted the object.
func (d *draft) op(e draftEntry) (state.Op, bool) {
	is := d.b.get(e.any)
	switch {
	case is == nil && e.was == nil:
		return state.Op{}, false
	case is == nil:
		return state.Op{Action: state.Delete, Object: e.was, Expected: e.was.Head().Modified}, true
	case e.was == nil:
		return state.Op{Action: state.Create, Object: is}, true
	}
	spec := false
	if s, ok := is.(*state.Service); ok {
		_, spec = d.specs[objectKey{s.Kind(), s.Key()}]
	}
	return state.Op{Action: state.Update, Object: is, Expected: e.was.Head().Modified, SpecChange: spec}, true
}

// revert undoes the changes of a refused batch on the board, which then matches the commits that it has seen. What the
// batch had changed is reconciled again.
func (d *draft) revert(r batch) {
	b := d.b
	for _, e := range r.entries {
		if t, ok := b.get(e.any).(*state.Task); ok && t.Evicted {
			b.toEnforce.changedNodes[t.NodeID] = nil
		}
		o := e.was
		if o != nil {
			b.set(o)
		} else if created := b.get(e.any); created != nil {
			b.unset(created)
			o = created
		}
		switch o := o.(type) {
		case *state.Task:
			b.toReconcile.services[o.ServiceID] = struct{}{}
			b.toReap.places[placeKey{o.ServiceID, o.Place()}] = struct{}{}
		case *state.Service:
			b.toReconcile.services[o.ID] = struct{}{}
		case *state.Revision:
			b.toReconcile.services[o.ServiceID] = struct{}{}
		}
	}
	b.toAllocate.retryAll, b.toPlace.retryAll = true, true
}

// evict ends a task, and lets another one replace it without a delay.
func (d *draft) evict(t *state.Task, message, err string) {
	d.together()
	c := *t
	c.Evicted = true
	c.Status.Timestamp, c.Status.State = d.b.now, swarm.TaskStateRejected
	c.SetMessages(reason.Public(message), reason.Public(err))
	d.put(&c)
	d.b.toReconcile.services[t.ServiceID] = struct{}{}
}

// stopOthers drafts the shutdown of all tasks except the one with the ID but.
func (d *draft) stopOthers(tasks []*state.Task, but string) {
	for _, t := range tasks {
		if t.ID != but {
			d.setDesired(t, swarm.TaskStateShutdown)
		}
	}
}
