package sched

import (
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/state"
)

// csiPlugins parses NAME[@ZONE][*LIMIT].
func csiPlugins(list []string) (out []swarm.NodeCSIInfo) {
	for _, p := range list {
		p, limit, _ := strings.Cut(p, "*")
		name, zone, there := strings.Cut(p, "@")
		info := swarm.NodeCSIInfo{PluginName: name}
		info.MaxVolumesPerNode, _ = strconv.ParseInt(limit, 10, 64)
		if there {
			info.AccessibleTopology = &swarm.Topology{Segments: map[string]string{"zone": zone}}
		}
		out = append(out, info)
	}
	return out
}

// clusterVolume creates or changes a cluster volume: driver (by default the plugin "disk"), scope, sharing, group,
// availability, zone; made=no until its plugin has created it, problem=WORD, gone.
func (s *scenario) clusterVolume(name string, args []string) {
	o := s.options("storage "+name, args)
	c := &state.ClusterVolume{ID: "vol-" + name,
		Spec: state.VolumeSpec{Annotations: swarm.Annotations{Name: name}, Driver: "disk"}}
	op := state.Op{Action: state.Create, Object: c}
	if is := s.store.View().ClusterVolume(c.ID); is != nil {
		op.Action, op.Expected = state.Update, is.Modified
	}
	c.Spec.Driver, c.Spec.Group = one(o, "driver", "disk"), one(o, "group", "")
	c.Spec.AccessMode = &volume.AccessMode{Scope: volume.Scope(one(o, "scope", "single")),
		Sharing: volume.SharingMode(one(o, "sharing", "none"))}
	c.Spec.Availability = volume.Availability(one(o, "availability", "active"))
	c.Problem = one(o, "problem", "")
	if one(o, "made", "yes") == "yes" {
		c.Info = &volume.Info{VolumeID: name}
		for _, z := range o["zone"] {
			c.Info.AccessibleTopology = append(c.Info.AccessibleTopology,
				volume.Topology{Segments: map[string]string{"zone": z}})
		}
	}
	if _, gone := o["gone"]; gone {
		op.Action = state.Delete
	}
	s.apply(op)
}

// uses prints the cluster volumes of tasks that have not ended.
func (s *scenario) uses() string {
	rows := []string{"TASK\tNODE\tMOUNT\tVOLUME"}
	for _, svc := range s.store.View().Services() {
		for _, t := range s.store.View().TasksByService(svc.ID) {
			for _, u := range t.Volumes {
				if !state.Terminal(t.Status.State) {
					rows = append(rows, svc.Spec.Name+"."+strconv.Itoa(t.Slot)+"\t"+t.NodeID+"\t"+u.Source+"\t"+u.ID)
				}
			}
		}
	}
	return table(rows...)
}
