package sched

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/state"
)

// useVolumes makes a task's node report the volumes that the task uses there, as nodes do before they create a
// container.
func (w *world) useVolumes(t *state.Task) {
	w.t.Helper()
	r := w.store.View().Revision(t.ServiceID, t.SpecVersion)
	if r == nil {
		return
	}
	for _, name := range state.LocalVolumes(r.Spec.ContainerSpec) {
		name, err := state.NewPlaceholders(t, nil, t.NodeID, swarm.Platform{}).Expand(name)
		if err != nil {
			w.t.Fatal(err)
		}
		w.makeVolume(t.NodeID, state.Volume{
			Name: name, Service: t.ServiceName, Slot: t.Slot, Created: w.clock.Now(),
			Unchanged: strings.HasPrefix(name, seededPrefix),
		})
	}
}

// makeVolume makes a node report another volume, unless it has one with that name.
func (w *world) makeVolume(node string, v state.Volume) {
	w.t.Helper()
	for {
		is := w.store.View().Node(node)
		if is == nil {
			return
		}
		n := is.Clone()
		i, found := slices.BinarySearchFunc(n.Volumes, v.Name,
			func(v state.Volume, name string) int { return strings.Compare(v.Name, name) })
		if found {
			return
		}
		n.Volumes = slices.Insert(n.Volumes, i, v)
		err := w.try(state.Op{Action: state.Update, Object: n, Expected: n.Modified})
		if err == nil {
			return
		}
		if !errors.Is(err, state.ErrSequence) {
			w.t.Fatal(err)
		}
	}
}

func (w *world) describedVolume(name string, owner []string) state.Volume {
	switch {
	case len(owner) == 0:
		return state.Volume{Name: name, Created: w.clock.Now()}
	case owner[0] == "unclaimed":
		return state.Volume{Name: name, Slot: state.Unclaimed, Created: w.clock.Now()}
	}
	return state.Volume{Name: name, Service: owner[0], Slot: 1, Created: epoch.Add(-time.Hour)}
}

// removeNode removes a node as the API does.
func (w *world) removeNode(id string) {
	v := w.store.View()
	c := v.Cluster().Clone()
	c.LostVolumes = state.NewUsage(v).LostWith(v.Node(id), w.clock.Now())
	if len(c.LostVolumes) > 0 {
		w.apply(state.Op{Action: state.Update, Object: c, Expected: c.Modified})
	}
	w.apply(state.Op{Action: state.Delete, Object: v.Node(id)})
}

// replaceLostVolume lets a node's volume stand for a lost one, as the API does for `volume create --node`.
func (w *world) replaceLostVolume(node, name string) {
	v := w.store.View()
	c := v.Cluster().Clone()
	for i, l := range c.LostVolumes {
		if l.Name == name {
			c.LostVolumes[i].Chosen, c.LostVolumes[i].Created = node, v.Node(node).Volume(name).Created
		}
	}
	if !slices.Equal(c.LostVolumes, v.Cluster().LostVolumes) {
		w.apply(state.Op{Action: state.Update, Object: c, Expected: c.Modified})
	}
}

var (
	saysLost   = regexp.MustCompile(`^waits for its volume (\S+), which was on the removed node`)
	saysChoose = regexp.MustCompile(`^waits for you to choose a copy of volume (\S+), which is on \w+, (\w+)`)
)

// followAdvice does what the first task says that waits for a user's decision about its data.
func (s *scenario) followAdvice(node string) {
	for _, t := range s.store.View().Tasks() {
		if !live(t) {
			continue
		}
		if m := saysLost.FindStringSubmatch(t.Status.Err); m != nil {
			s.command([]string{"volume", node, m[1]})
			return
		}
		if m := saysChoose.FindStringSubmatch(t.Status.Err); m != nil {
			s.command([]string{"rmvolume", m[2], m[1]})
			return
		}
	}
}

// checkData checks that each task is where the data is that a task of its place had used when it was created.
func (s *scenario) checkData(r *rapid.T, v state.View, svc *state.Service) {
	if _, limited := state.VolumeWait(svc); limited {
		return
	}
	tasks := v.TasksByService(svc.ID)
	slices.SortFunc(tasks, byAge)
	last := map[state.Place]*state.Task{} // the newest task that ran
	for _, t := range tasks {
		p := last[t.Place()]
		if p != nil && live(t) && t.Slot != 0 && t.NodeID != "" && t.NodeID != p.NodeID &&
			p.RunningAt.Before(t.CreatedAt) {
			names := state.LocalVolumes(v.Revision(svc.ID, t.SpecVersion).Spec.ContainerSpec)
			name := strings.ReplaceAll(strings.Join(names, ""), "{{.Task.Slot}}", fmt.Sprint(t.Slot))
			n := v.Node(p.NodeID)
			if n != nil && slices.ContainsFunc(n.Volumes,
				func(v state.Volume) bool { return v.Name == name && v.Created.Before(t.CreatedAt) }) {
				r.Fatalf("task %s is on %s, volume %s on %s:\n%s%s", t.ID, t.NodeID, name, n.ID, s.tasks(svc.Spec.Name),
					s.volumes())
			}
		}
		if !t.RunningAt.IsZero() {
			last[t.Place()] = t
		}
	}
}

func (s *scenario) volumes() string {
	rows := []string{"NODE\tVOLUME\tMADE FOR"}
	for _, n := range s.store.View().Nodes() {
		for _, v := range n.Volumes {
			made := "-"
			if v.Service != "" {
				made = fmt.Sprintf("%s.%d", v.Service, v.Slot)
			}
			rows = append(rows, n.ID+"\t"+v.Name+"\t"+made)
		}
	}
	return table(rows...)
}
