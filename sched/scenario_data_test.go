package sched

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// seededPrefix begins the names of the volumes that start with files: nodes report them as unchanged at first.
const seededPrefix = "seeded"

// dataCommand runs the commands of scenarios that are about the data on nodes.
func (s *scenario) dataCommand(f []string) string {
	switch f[0] {
	case "rmvolume": // rmvolume NODE NAME
		s.changeNode(f[1], func(n *state.Node) {
			n.SetVolumes(slices.DeleteFunc(n.Volumes, func(v state.Volume) bool { return v.Name == f[2] }))
			n.Paths = slices.DeleteFunc(n.Paths, func(p state.DataPath) bool { return p.Volume == f[2] })
		})
	case "write": // write NODE NAME: a task has changed the volume
		s.changeNode(f[1], func(n *state.Node) { n.Volume(f[2]).Unchanged = false })
	case "keep": // keep NODE SERVICE.SLOT [provisional|unused] [PATH]: the node reports a kept volume
		service, slot, _ := strings.Cut(f[2], ".")
		p := state.DataPath{Kind: state.PathKept, Path: "/data", Service: service, Volume: f[2] + ".unnamed-00000000"}
		p.Slot, _ = strconv.Atoi(slot)
		p.Provisional = slices.Contains(f, "provisional")
		p.Unused = p.Provisional || slices.Contains(f, "unused")
		p.Created = s.clock.Now().Unix()
		if at := f[len(f)-1]; path.IsAbs(at) {
			p.Path, p.Volume = at, fmt.Sprintf("%s.unnamed-%08d", f[2], len(at))
		}
		s.keep(f[1], p)
	case "forget": // forget VOLUME: `volume rm --force` of a volume that was on a removed node
		c := s.store.View().Cluster().Clone()
		c.LostVolumes = slices.DeleteFunc(c.LostVolumes, func(l state.LostVolume) bool { return l.Name == f[1] })
		s.apply(state.Op{Action: state.Update, Object: c, Expected: c.Modified})
		s.applyAny(VolumePlanner(s.store.View(), s.clock.Now()).Removed(f[1], ""))
	case "waits": // waits SERVICE: why its tasks have no node
		var text string
		for _, t := range s.store.View().TasksByService(s.store.View().ServiceByName(f[1]).ID) {
			if t.NodeID == "" && live(t) {
				text += strings.TrimPrefix(t.Status.Err, "pending task scheduling: ") + "\n"
			}
		}
		return text
	case "claims":
		rows := []string{"NODE\tSERVICE\tSLOT\tDATA"}
		for _, n := range s.store.View().Nodes() {
			for _, r := range n.Claims {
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
	if !state.IsKept(volume) {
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
