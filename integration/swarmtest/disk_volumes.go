package swarmtest

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// These methods of memoryDisk create volumes for tasks, and describe them as agent/worker/executor does.

// labelKeptAt is on an unnamed volume that a slot keeps, and has its path in the container.
const labelKeptAt = "meshswarm.kept-at"

// mountVolume creates a volume, unless it exists.
func (d *memoryDisk) mountVolume(name string, labels map[string]string) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, hidden := range d.sealed {
		if slices.ContainsFunc(hidden, func(v memoryVolume) bool { return v.Name == name }) {
			return fmt.Errorf("volume %s is incomplete", name)
		}
	}

	if d.volumes[name] == nil {
		d.volumes[name] = &memoryVolume{Name: name, Labels: labels, created: time.Now()}
	}
	d.volumes[name].isForeign = false
	return nil
}

// mountKept returns the name of the unnamed volume with these labels. It creates one if the slot has none here.
func (d *memoryDisk) mountKept(labels map[string]string) string {
	d.mu.Lock()
	defer d.mu.Unlock()

	v := d.keptLocked(labels)
	if v == nil {
		name := fmt.Sprintf("%s.%s.unnamed-%.8s", labels[state.LabelService], labels[state.LabelSlot], state.NewID())
		v = &memoryVolume{Name: name, Labels: labels, created: time.Now()}
		d.volumes[name] = v
	}

	v.taken = time.Now()
	v.isForeign = false
	return v.Name
}

// keptLocked returns the volume that a slot's next task gets at a path: the last with files, or else any, or nil.
func (d *memoryDisk) keptLocked(labels map[string]string) (current *memoryVolume) {
	for _, name := range slices.Sorted(maps.Keys(d.volumes)) {
		v := d.volumes[name]
		differs := func(key string) bool { return v.Labels[key] != labels[key] }
		if slices.ContainsFunc([]string{labelKeptAt, state.LabelService, state.LabelSlot}, differs) {
			continue
		}

		if current == nil || current.File == "" || (v.File != "" && v.taken.After(current.taken)) {
			current = v
		}
	}
	return current
}

func (d *memoryDisk) removeIfEmpty(name string) {
	defer d.changed()
	d.mu.Lock()
	defer d.mu.Unlock()
	if v := d.volumes[name]; v != nil && v.File == "" {
		delete(d.volumes, name)
	}
}

// all returns the volumes by name.
func (d *memoryDisk) all() (all []memoryVolume) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(d.volumes)) {
		all = append(all, *d.volumes[name])
	}
	return all
}

func (v memoryVolume) slot() int {
	slot, _ := strconv.Atoi(v.Labels[state.LabelSlot])
	return slot
}

func (d *memoryDisk) list() []state.Volume {
	list := []state.Volume{}
	for _, v := range d.all() {
		hasSeed := v.Labels[labelKeptAt] != "" || v.Labels[state.LabelSeeded] != ""
		list = append(list, state.Volume{
			Name:      v.Name,
			Service:   v.Labels[state.LabelService],
			Slot:      v.slot(),
			Created:   v.created.UTC(),
			Unchanged: hasSeed && v.File == "" && !v.isForeign,
		})
	}
	return list
}

// keptPaths returns the unnamed volumes that slots keep. One that another has replaced is a fork.
func (d *memoryDisk) keptPaths() (paths []state.DataPath) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, name := range slices.Sorted(maps.Keys(d.volumes)) {
		v := d.volumes[name]
		p := state.DataPath{
			Kind:    state.PathKept,
			Path:    v.Labels[labelKeptAt],
			Volume:  name,
			Service: v.Labels[state.LabelService],
			Slot:    v.slot(),
			Created: v.created.Unix(),
			Unused:  v.File == "",
		}

		switch {
		case p.Path == "":
		case v == d.keptLocked(v.Labels):
			paths = append(paths, p)
		case !p.Unused:
			p.Kind = state.PathFork
			paths = append(paths, p)
		}
	}

	return paths
}

// FillVolume creates a volume with some files on the node, as `meshswarm volume restore --as` does.
func (n *Node) FillVolume(name string, files Write) {
	_, err := n.engine.createVolume(n.swarm.Context(), name, nil)
	n.swarm.Must(err)
	n.disk.write(name, func(string) string { return n.swarm.formatWrite(files) })
}

// DeleteVolume deletes a volume behind the node's back, together with the containers of ended tasks. The node notices
// that when it next looks at its engine. bringBack lets the volume reappear, as when a disk is mounted again.
func (n *Node) DeleteVolume(name string) (bringBack func()) {
	n.note("volume %s vanishes", name)
	n.swarm.Must(n.engine.freeVolume(n.swarm.Context(), name))

	d := n.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	deleted := d.volumes[name]
	delete(d.volumes, name)

	return func() {
		n.note("volume %s is back", name)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.volumes[name] = deleted
	}
}
