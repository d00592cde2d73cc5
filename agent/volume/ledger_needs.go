package volume

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// needsTime is how long the Ledger waits for the leader. Without an answer, it takes the careful side.
const needsTime = 3 * time.Second

func (l *Ledger) askLeader(ctx context.Context, names []string) (map[string]state.VolumeNeed, error) {
	if len(names) == 0 {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, needsTime)
	defer cancel()
	needs, err := l.cfg.Needs(ctx, names)

	byName := map[string]state.VolumeNeed{}
	for _, need := range needs {
		byName[need.Name] = need
	}
	return byName, err
}

// Needed returns which of the node's volumes a prune has to keep. If no leader says, those are all that have a name,
// and the anonymous ones that the node knows tasks to use.
func (l *Ledger) Needed(ctx context.Context, names []string) ([]string, error) {
	needs, err := l.askLeader(ctx, names)
	if err == nil {
		return slices.Sorted(maps.Keys(needs)), nil
	}
	l.log.Warn("no leader says which volumes services need, so all named volumes are kept", "err", err)

	paths, err := l.cfg.Engine.DataPaths(ctx)
	if err != nil {
		return nil, err
	}

	var used []string
	for _, p := range paths {
		used = append(used, p.Volume)
	}
	for _, t := range l.cfg.Assignments().Tasks {
		used = append(used, state.LocalVolumes(t.Spec.ContainerSpec)...)
	}

	isFree := func(name string) bool { return executor.IsRandomName(name) && !slices.Contains(used, name) }
	return slices.DeleteFunc(slices.Clone(names), isFree), nil
}

// review marks the entries of volumes that the engine does not have as vanished, and forgets those that nothing waits
// for.
func (l *Ledger) review(ctx context.Context, names []string) {
	a := l.cfg.Assignments()
	needs, silent := l.askLeader(ctx, slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return l.isRestorable(a, name)
	}))

	var fresh []string
	l.edit(func(entries map[string]entry) {
		for _, name := range names {
			e, known := entries[name]
			if !known {
				continue
			}

			isAwaited := true
			switch awaitedBy := needs[name].AwaitedBy; {
			case l.isRestorable(a, name):
				e.Restorable = true
			case e.Restorable: // a user has given it up, or has restored it elsewhere
				isAwaited = len(a.Nodes) == 0 // nothing is known yet
			case silent == nil:
				isAwaited = e.isAwaited(awaitedBy)
				e.AwaitedBy = awaitedBy
			}

			if !isAwaited {
				delete(entries, name)
				continue
			}
			if !e.Vanished {
				fresh = append(fresh, name)
			}
			e.Vanished = true
			entries[name] = e
		}
	})

	if len(fresh) > 0 {
		l.log.Warn("volumes with data have vanished from the engine: their tasks wait", "volumes", fresh)
	}
}

// isAwaited reports whether a vanished volume still matters to one of the services that would mount it.
func (e entry) isAwaited(services []string) bool {
	return slices.ContainsFunc(services, func(id string) bool {
		return len(e.AwaitedBy) == 0 || slices.Contains(e.AwaitedBy, id)
	})
}

// isRestorable reports whether this node holds a set with the volume, and that set has snapshots.
func (l *Ledger) isRestorable(a state.Assignments, name string) bool {
	for _, s := range a.VolumeSets {
		if s.Holder == l.cfg.NodeID && slices.Contains(s.Volumes, name) && s.HasSnapshots() {
			return true
		}
	}
	return false
}

// Admit returns a temporary error while a task would get a new, empty volume in place of one with data. Call it just
// before the task's volumes are created.
func (l *Ledger) Admit(ctx context.Context, t state.AssignedTask) error {
	wait, limited := state.VolumeWait(&state.Service{Spec: serviceSpec(t)})
	if limited && (wait <= 0 || time.Since(t.Task.CreatedAt) >= wait) {
		return nil
	}

	a := l.cfg.Assignments()
	for _, name := range l.expected(t, a) {
		exists, err := l.cfg.Engine.HasVolume(ctx, name)
		if err != nil {
			return worker.Temporary(err)
		}
		if exists {
			continue
		}

		wasVanished := l.edit(nil)[name].Vanished
		l.review(ctx, []string{name})
		_, isAwaited := l.edit(nil)[name]
		if isAwaited != wasVanished {
			l.cfg.Changed()
		}

		if isAwaited || l.isRestorable(a, name) {
			return worker.Temporary(l.whyVanished(a, name).Err())
		}
	}

	return nil
}

// serviceSpec returns as much of its service's spec as a task has.
func serviceSpec(t state.AssignedTask) swarm.ServiceSpec {
	return swarm.ServiceSpec{
		Name: t.Task.ServiceName, Labels: t.ServiceLabels,
		TaskTemplate: t.Spec,
	}
}

// expected returns the volumes in which a task should find data on this node.
func (l *Ledger) expected(t state.AssignedTask, a state.Assignments) (names []string) {
	entries := l.edit(nil)

	node := swarm.NodeDescription{Hostname: a.Nodes[l.cfg.NodeID].Hostname}
	for _, name := range state.TaskVolumes(&t.Task, t.Spec.ContainerSpec, t.ServiceLabels, node) {
		if _, known := entries[name]; known || l.isRestorable(a, name) {
			names = append(names, name)
		}
	}
	if !t.Task.GetsKept() {
		return names
	}

	var kept []state.DataPath
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		kept = append(kept, entries[name].Path)
	}
	for _, d := range state.DataOf(new(serviceSpec(t)), kept) {
		if d.Kind == state.DataUnnamed && d.Slot == t.Task.Slot {
			names = append(names, d.Volume)
		}
	}

	return names
}

// whyVanished says what a task waits for, and what its user can do.
func (l *Ledger) whyVanished(a state.Assignments, name string) reason.Message {
	node := a.Nodes[l.cfg.NodeID].Hostname

	back := "bring it back, as with `meshswarm volume import --node " + node + " -i FILE " + name + "`"
	if l.isRestorable(a, name) {
		back = "continue from a snapshot with `meshswarm volume restore " + name + "`"
	} else if state.IsKept(name) {
		back = "bring it back"
	}

	// A task creates the volume for its stack, unlike `volume create`. But that command keeps the snapshots, and it
	// also works while no service is known to await the volume.
	empty := "meshswarm volume create --node " + node + " " + name
	if state.IsKept(name) {
		empty = "meshswarm volume rm --force " + name
	} else if !l.isRestorable(a, name) && len(l.edit(nil)[name].AwaitedBy) > 0 {
		empty = "meshswarm volume rm --node " + node + " " + name
	}

	return reason.Sprintf("waits for its volume %s, which had data and has vanished from node %s: %s, or start empty "+
		"with `%s`", name, node, back, empty).As(reason.VolumeVanished)
}
