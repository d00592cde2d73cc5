package health

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi/allowlist"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Writers are tasks of one node that can write to the same files, although at least one of them has file locks that the
// others do not see (state.PrivateLocks).
type Writers struct {
	// What is "volume NAME" or "directory PATH".
	What string
	// Services and Nodes are sorted names.
	Services, Nodes []string
}

// String says what the danger is, and what to do.
func (w Writers) String() string {
	return fmt.Sprintf("tasks of %s can write to %s at the same time on %s, and file locks do not work across gVisor "+
		"tasks started by 0.3 or earlier, which can corrupt databases: upgrade the node, and then replace the tasks "+
		"(`meshswarm service update --force SERVICE`)",
		strings.Join(w.Services, ", "), w.What, strings.Join(w.Nodes, ", "))
}

// write is a place that a task can write to. where is a kind and a path.
type write struct {
	where, task, service string
	privateLocks         bool
}

// SharedWriters finds the Writers among the tasks that run.
func SharedWriters(nodes []swarm.Node, services []swarm.Service, tasks []swarm.Task) (out []Writers) {
	specs, onNode := map[string]*swarm.ServiceSpec{}, map[string][]*swarm.Task{}
	for i := range services {
		specs[services[i].ID] = &services[i].Spec
	}
	for i := range tasks {
		if t := &tasks[i]; t.Status.State == swarm.TaskStateRunning && specs[t.ServiceID] != nil {
			onNode[t.NodeID] = append(onNode[t.NodeID], t)
		}
	}
	found := map[string]Writers{}
	for _, n := range nodes {
		var writes []write
		for _, t := range onNode[n.ID] {
			writes = append(writes, writesOf(t, specs[t.ServiceID], &n.Description)...)
		}
		for what, names := range clashes(writes) {
			key := what + " " + strings.Join(names, " ")
			found[key] = Writers{what, names, append(found[key].Nodes, cmp.Or(n.Description.Hostname, n.ID))}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		slices.Sort(found[key].Nodes)
		out = append(out, found[key])
	}
	return out
}

func writesOf(t *swarm.Task, s *swarm.ServiceSpec, d *swarm.NodeDescription) (out []write) {
	for _, m := range state.WritableMounts(&t.Spec) {
		own := &state.Task{ID: t.ID, ServiceID: t.ServiceID, ServiceName: s.Name, Slot: t.Slot, NodeID: t.NodeID}
		source, err := state.NewPlaceholders(own, s.Labels, d.Hostname, d.Platform).Expand(m.Source)
		if err != nil {
			continue // such a task does not start
		}
		for _, v := range t.Volumes {
			if v.Target == m.Target && strings.HasPrefix(source, "group:") {
				source = v.ID
			}
		}
		where := "volume " + source
		if m.Type == mount.TypeBind {
			where = "directory " + path.Clean(source)
		} else if m.VolumeOptions != nil {
			where = path.Join(where, m.VolumeOptions.Subpath)
		}
		out = append(out, write{where, t.ID, s.Name, state.PrivateLocks(t.ID, &t.Spec, d)})
	}
	return out
}

// clashes returns the places of a node that have Writers, each with the names of their services. Of two nested places
// it names the inner one.
func clashes(writes []write) map[string][]string {
	out := map[string][]string{}
	for _, outer := range writes {
		prefix := strings.TrimSuffix(outer.where, "/") + "/"
		for _, inner := range writes {
			shareLocks := !outer.privateLocks && !inner.privateLocks
			if outer.task == inner.task || shareLocks {
				continue
			}
			if inner.where == outer.where || strings.HasPrefix(inner.where, prefix) {
				names := append(out[inner.where], outer.service, inner.service)
				slices.Sort(names)
				out[inner.where] = slices.Compact(names)
			}
		}
	}
	return out
}

// writerProblems has one problem for each of SharedWriters, with the first of its services.
func writerProblems(nodes []swarm.Node, services []swarm.Service, tasks []swarm.Task) (out []Problem) {
	for _, w := range SharedWriters(nodes, services, tasks) {
		s := services[slices.IndexFunc(services, func(s swarm.Service) bool { return s.Spec.Name == w.Services[0] })]
		out = append(out, Problem{
			Severity: Warning, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Text: "may lose data: " + w.String(),
			Command: "meshswarm service ps " + strings.Join(w.Services, " "), Topic: "writers of " + w.What,
			outline: fmt.Sprintf("may lose data: tasks of %s can write %s", strings.Join(w.Services, ", "),
				allowlist.Hidden),
		})
	}
	return out
}
