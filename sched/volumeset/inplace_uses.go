package volumeset

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// seat is a slot of a service on the node where it has its data. A global service has slot 0 on each of its nodes.
type seat struct {
	service *state.Service
	slot    int
	node    *state.Node
	// task is the last one that has run there. It is nil if only a set or a volume tells of the seat.
	task *state.Task
}

// use is one part of a seat's data, with its templates filled in.
type use struct {
	seat
	state.Data
}

// item is a volume or a path on one node, with all its uses there.
type item struct {
	// name is what a set calls it. For a path, that is its state.PathVolume.
	name string
	path string
	uses []use
}

// survey is what the services have on the nodes.
type survey struct {
	// items has each node's volumes and paths, by the node's ID, in the order of their names.
	items map[string][]*item
	// unreachable are the uses of what no node can back up: shared storage, and volumes that end with their task.
	unreachable []use
}

// surveyData finds the data of all services. indexReplicas must have run.
func (p *Planner) surveyData() survey {
	found := survey{items: map[string][]*item{}}
	byNode := map[string]map[string]*item{}
	recorded := p.recordedSeats()

	for _, service := range p.View.Services() {
		if service.PendingDelete || !p.mayHaveData(service) {
			continue
		}

		for _, at := range p.seatsOf(service, recorded[service.Spec.Name]) {
			if byNode[at.node.ID] == nil {
				byNode[at.node.ID] = map[string]*item{}
			}

			for _, u := range at.uses() {
				if u.Kind == state.DataShared || u.Kind == state.DataDropped {
					found.unreachable = append(found.unreachable, u)
				} else {
					addUse(byNode[at.node.ID], u)
				}
			}
		}
	}

	for id, items := range byNode {
		for _, name := range slices.Sorted(maps.Keys(items)) {
			found.items[id] = append(found.items[id], items[name])
		}
	}

	return found
}

func (p *Planner) mayHaveData(service *state.Service) bool {
	if len(state.DataOf(&service.Spec, nil)) > 0 {
		return true
	}

	isOwn := func(at state.DataPath) bool { return at.Service == service.Spec.Name }
	hasPaths := func(n *state.Node) bool { return slices.ContainsFunc(n.Paths, isOwn) }
	hasBinds := len(state.Binds(service.Spec.TaskTemplate.ContainerSpec)) > 0

	return hasBinds || slices.ContainsFunc(p.View.Nodes(), hasPaths)
}

func addUse(items map[string]*item, u use) {
	name := u.Volume
	if u.Path != "" {
		name = state.PathVolume(u.Path)
	}

	if items[name] == nil {
		items[name] = &item{name: name, path: u.Path}
	}
	items[name].uses = append(items[name].uses, u)
}

// uses returns the data of a seat.
func (at seat) uses() (all []use) {
	spec, machine := &at.service.Spec, at.node.Description
	task := &state.Task{ServiceID: at.service.ID, ServiceName: spec.Name, Slot: at.slot, NodeID: at.node.ID}
	names := state.NewPlaceholders(task, spec.Labels, machine.Hostname, machine.Platform)

	for _, d := range state.DataOf(spec, at.node.Paths) {
		isKept := d.Kind == state.DataUnnamed || d.Kind == state.DataCache
		if isKept && d.Slot != at.slot {
			continue
		}

		if source := d.Volume + d.Path; strings.Contains(source, ".Task.ID") || strings.Contains(source, ".Task.Name") {
			d.Kind = state.DataDropped // no later task gets it
		}

		// A task with a broken template is rejected, and so has no seat.
		d.Volume, _ = names.Expand(d.Volume)
		if expanded, _ := names.Expand(d.Path); expanded != "" {
			d.Path = path.Clean(expanded)
		}

		all = append(all, use{at, d})
	}

	return all
}

// recordedSeats returns the seats that the Users of sets in place stand for, by the service's name. They outlast the
// tasks, as when a service is scaled to 0.
func (p *Planner) recordedSeats() map[string][]seat {
	seats := map[string][]seat{}
	for _, s := range p.View.VolumeSets() {
		holder := p.View.Node(s.Holder)
		if !s.InPlace || holder == nil {
			continue
		}

		for _, u := range s.Users {
			if service := p.remainingUser(s, u); service != nil {
				seats[u.Service] = append(seats[u.Service], seat{service: service, slot: u.Slot, node: holder})
			}
		}
	}
	return seats
}

// remainingUser returns the service of one of a set's Users. It returns nil if that is gone, or has gone on with other
// data on another node.
func (p *Planner) remainingUser(s *state.VolumeSet, u state.VolumeUser) *state.Service {
	service := p.View.ServiceByName(u.Service)
	if service == nil || service.PendingDelete {
		return nil
	}

	holder, isGlobal := p.View.Node(s.Holder), service.Mode().PerNode()
	if isGlobal && (u.Slot != 0 || (holder.Answers() && drained(holder))) {
		return nil
	}

	for _, t := range p.lastTasks(service) {
		n := p.View.Node(t.NodeID)
		isBeforeRestore := s.WasRestored() && t.CreatedAt.Before(s.Last.Since) && t.NodeID == s.Last.From
		if t.Slot != u.Slot || n.ID == s.Holder || isBeforeRestore {
			continue
		}

		hasReplacedHolder := !holder.Answers() && n.Answers() && n.Name() == s.HolderName
		if !isGlobal || hasReplacedHolder {
			return nil
		}
	}

	return service
}

// lastTasks returns the last task that has run in each place of a service, if its node still exists.
func (p *Planner) lastTasks(service *state.Service) []*state.Task {
	if tasks, ok := p.last[service.ID]; ok {
		return tasks
	}

	last := map[state.Place]*state.Task{}
	for _, t := range p.View.TasksByService(service.ID) {
		if t.Hook || !state.TouchedDisk(t) {
			continue
		}
		if other := last[t.Place()]; other == nil || isLater(t, other) {
			last[t.Place()] = t
		}
	}

	tasks := slices.DeleteFunc(slices.Collect(maps.Values(last)),
		func(t *state.Task) bool { return p.View.Node(t.NodeID) == nil })
	slices.SortFunc(tasks, func(a, b *state.Task) int {
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), strings.Compare(a.NodeID, b.NodeID))
	})

	if p.last == nil {
		p.last = map[string][]*state.Task{}
	}
	p.last[service.ID] = tasks

	return tasks
}

func isLater(a, b *state.Task) bool {
	return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.Version.Index, b.Version.Index)) > 0
}

// seatsOf returns where a service has data. A node's report of a volume counts only if no task tells: a worker can
// report any volume, and the holder of a set may write to the off-site store.
func (p *Planner) seatsOf(service *state.Service, recorded []seat) (seats []seat) {
	add := func(at seat) {
		if !slices.ContainsFunc(seats, func(o seat) bool { return o.node.ID == at.node.ID && o.slot == at.slot }) {
			seats = append(seats, at)
		}
	}

	for _, t := range p.lastTasks(service) {
		n := p.View.Node(t.NodeID)
		if hasLeft := service.Mode().PerNode() && drained(n); !hasLeft {
			seats = append(seats, seat{service: service, slot: t.Slot, node: n, task: t})
		}
	}

	for _, at := range recorded {
		add(at)
	}

	isStarting := func(t *state.Task) bool { return shouldRun(t) && t.DesiredState != swarm.TaskStateReady }
	if len(seats) > 0 || slices.ContainsFunc(p.View.TasksByService(service.ID), isStarting) {
		return seats
	}

	for _, n := range p.View.Nodes() {
		if p.allows(n, service) && !drained(n) {
			for _, slot := range idleSlots(service, n) {
				add(seat{service: service, slot: slot, node: n})
			}
		}
	}

	return seats
}

// idleSlots returns the slots for which a service without tasks may have data on a node, perhaps repeatedly.
func idleSlots(service *state.Service, n *state.Node) (slots []int) {
	first := 1
	if service.Mode().PerNode() {
		first = 0
	}

	named := state.LocalVolumes(service.Spec.TaskTemplate.ContainerSpec)
	for _, v := range n.Volumes {
		switch {
		case v.Service == service.Spec.Name:
			slots = append(slots, max(v.Slot, first))
		case slices.Contains(named, v.Name):
			slots = append(slots, first)
		}
	}

	for _, at := range state.DirectoriesOf(service, n) {
		slots = append(slots, max(at.Slot, first))
	}

	return slots
}

// isWritten reports whether a task can write to the item.
func (it *item) isWritten() bool {
	return slices.ContainsFunc(it.uses, func(u use) bool { return !u.ReadOnly })
}

func (it *item) is(kind state.DataKind) bool {
	return slices.ContainsFunc(it.uses, func(u use) bool { return u.Kind == kind })
}

// choice returns what the backup does with the item, and the use that decides that: the one that wants the most. A
// service that only reads the item cannot overrule writers that have all declined.
func (it *item) choice() (state.BackupChoice, use) {
	of := func(u use) state.BackupChoice { return u.Backup(u.service.Spec.Labels) }
	byChoice := func(a, b use) int { return cmp.Compare(of(a), of(b)) }

	writers := slices.DeleteFunc(slices.Clone(it.uses), func(u use) bool { return u.ReadOnly })
	if len(writers) > 0 {
		if u := slices.MinFunc(writers, byChoice); of(u) == state.BackupDeclined {
			return of(u), u
		}
	}

	u := slices.MinFunc(it.uses, byChoice)
	return of(u), u
}
