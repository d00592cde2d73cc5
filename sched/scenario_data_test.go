package sched

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/raft/state"
)

// seededPrefix begins the names of the volumes that start with files: nodes report them as unchanged at first.
const seededPrefix = "seeded"

// dataCommand runs the commands of scenarios that are about the data on nodes.
func (s *scenario) dataCommand(f []string) string {
	switch f[0] {
	case "rmvolume": // rmvolume NODE NAME
		s.changeNode(f[1], func(n *state.Node) {
			n.SetVolumes(slices.DeleteFunc(n.Volumes, func(v state.Volume) bool { return v.Name == f[2] }))
		})
	case "write": // write NODE NAME: a task has changed the volume
		s.changeNode(f[1], func(n *state.Node) { n.Volume(f[2]).Unchanged = false })
	case "keep": // keep NODE SERVICE.SLOT [provisional|unused]: the node reports a kept volume at /data
		service, slot, _ := strings.Cut(f[2], ".")
		p := state.DataPath{Kind: state.PathKept, Path: "/data", Service: service, Volume: f[2] + ".unnamed-00000000"}
		p.Slot, _ = strconv.Atoi(slot)
		p.Unused, p.Provisional = len(f) > 3, slices.Contains(f, "provisional")
		s.keep(f[1], p)
	case "records":
		rows := []string{"NODE\tSERVICE\tSLOT\tDATA"}
		for _, n := range s.store.View().Nodes() {
			for _, r := range n.Records {
				rows = append(rows, fmt.Sprintf("%s\t%s\t%d\t%s %s", n.ID, r.Service, r.Slot, r.Name, r.Kind))
			}
		}
		return table(rows...)
	}
	return ""
}

func (w *world) changeNode(id string, change func(*state.Node)) {
	n := w.store.View().Node(id).Clone()
	change(n)
	w.apply(state.Op{Action: state.Update, Object: n, Expected: n.Modified})
}

// keep makes a node report a kept volume.
func (w *world) keep(node string, p state.DataPath) {
	w.makeVolume(node, state.Volume{Name: p.Volume, Service: p.Service, Slot: p.Slot})
	w.changeNode(node, func(n *state.Node) {
		n.Volume(p.Volume).Unchanged = p.Unused
		n.Paths = append(slices.DeleteFunc(n.Paths, func(o state.DataPath) bool { return o.Volume == p.Volume }), p)
	})
}

// arrive makes the holder of a set report a volume that has moved there.
func (w *world) arrive(set *state.VolumeSet, volume string) {
	w.makeVolume(set.Holder, state.Volume{Name: volume, Created: w.clock.Now()})
	if !set.Unnamed {
		return
	}
	from := w.store.View().Node(set.Last.From)
	if from == nil { // the volume was restored, with its labels
		u := set.Users[0]
		w.keep(set.Holder,
			state.DataPath{Kind: state.PathKept, Path: "/data", Service: u.Service, Slot: u.Slot, Volume: volume})
		return
	}
	for _, p := range from.Paths {
		if p.Volume == volume {
			w.keep(set.Holder, p)
		}
	}
}
