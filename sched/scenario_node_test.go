package sched

import (
	"net/netip"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
)

func (s *scenario) node(id string, args []string) {
	o := s.options("node "+id, args)
	n := &state.Node{ID: id}
	op := state.Op{Action: state.Create, Object: n}
	if is := s.store.View().Node(id); is != nil {
		n = is.Clone()
		op = state.Op{Action: state.Update, Object: n, Expected: is.Modified}
	}
	n.Role = swarm.NodeRole(one(o, "role", "worker"))
	n.Description.Hostname = one(o, "hostname", id)
	n.Description.Platform = swarm.Platform{OS: "linux", Architecture: one(o, "arch", "x86_64")}
	n.Description.Resources = swarm.Resources{NanoCPUs: int64(number(o, "cpus", 4) * 1e9),
		MemoryBytes: int64(number(o, "mem", 1024)) << 20}
	n.Spec.Availability = swarm.NodeAvailability(one(o, "availability", "active"))
	n.Spec.Labels = map[string]string{}
	for _, l := range o["label"] {
		k, v, _ := strings.Cut(l, "=")
		n.Spec.Labels[k] = v
	}
	n.Description.Engine.Plugins = enginePlugins(o["plugin"])
	n.Description.Engine.Labels = map[string]string{}
	for _, l := range o["engine"] {
		k, v, _ := strings.Cut(l, "=")
		n.Description.Engine.Labels[k] = v
	}
	n.Description.CSIInfo = csiPlugins(o["csi"])
	for _, g := range o["gpu"] {
		n.Description.Resources.GenericResources = append(n.Description.Resources.GenericResources,
			swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: "GPU", Value: g}})
	}
	n.Status.Addr = one(o, "addr", "")
	n.MinPort = uint16(number(o, "minport", 0))
	n.PortErrors = nil
	for _, p := range o["taken"] {
		n.PortErrors = map[string]string{p: "port taken by nginx"}
	}
	n.PortsElsewhere = o["elsewhere"]
	n.BindSources = bindSources(o)
	free := int64(number(o, "free", 0)) << 20
	n.Disk = state.Disk{Volumes: free, Snapshots: free, Err: one(o, "disk", "")}
	n.Leaving = number(o, "leaving", 0) > 0
	for _, p := range o["host"] {
		n.HostPrefixes = append(n.HostPrefixes, netip.MustParsePrefix(p))
	}
	n.Status.State = swarm.NodeState(one(o, "state", "ready"))
	n.Status.Message = ""
	if disconnected(n) {
		n.Status.Message = "its container engine does not answer"
	}
	if down(n) && n.Down.IsZero() {
		n.Down = s.clock.Now()
		n.Downs = append(n.Downs, n.Down)
	} else if !down(n) {
		n.Down = time.Time{}
	}
	s.apply(op)
}

// bindSources returns a node's answers from its options in a scenario: present=PATH, missing=PATH and doubtful=PATH.
// The path of a device begins with "device:".
func bindSources(options map[string][]string) (answers map[string]state.BindSource) {
	for _, answer := range []state.BindSource{state.SourceMissing, state.SourceDoubtful, state.SourcePresent} {
		for _, path := range options[string(answer)] {
			if answers == nil {
				answers = map[string]state.BindSource{}
			}
			if entry, isDevice := strings.CutPrefix(path, "device:"); isDevice {
				d, _ := devices.Parse(entry)
				path = d.Question()
			}
			answers[path] = answer
		}
	}
	return answers
}
