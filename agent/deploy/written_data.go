package deploy

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Written is data that the tasks of a service write to.
type Written struct {
	Kind state.DataKind
	// Name is the name of a volume, or an absolute path. Its templates are filled in for the first replica, and alike
	// for all nodes, so that two services have the same Name if they would meet on one node.
	Name string
}

// WrittenData returns the data at the writable mounts of a spec.
func WrittenData(spec *swarm.ServiceSpec) (all []Written) {
	for _, d := range state.DataOf(spec, nil) {
		if !d.ReadOnly {
			all = append(all, Written{Kind: d.Kind, Name: forFirstReplica(spec, cmp.Or(d.Volume, d.Path))})
		}
	}
	return all
}

func forFirstReplica(spec *swarm.ServiceSpec, name string) string {
	if !strings.Contains(name, "{{") {
		return name
	}

	const anyNode = "NODE"
	task := &state.Task{ID: spec.Name, ServiceID: spec.Name, ServiceName: spec.Name, NodeID: anyNode, Slot: 1}
	expanded, err := state.NewPlaceholders(task, spec.Labels, anyNode, swarm.Platform{}).Expand(name)
	if err != nil {
		return name // its tasks are rejected
	}
	return path.Clean(expanded)
}

// Overlap reports whether two values of Written.Name have files in common on one node.
func Overlap(a, b string) bool {
	return a == b || (path.IsAbs(a) && path.IsAbs(b) && state.Overlap(a, b))
}

// SharesData reports whether two services write to the same data if they run on one node.
func SharesData(a, b *swarm.ServiceSpec) bool {
	theirs := WrittenData(b)
	return slices.ContainsFunc(WrittenData(a), func(own Written) bool {
		return slices.ContainsFunc(theirs, func(other Written) bool { return Overlap(own.Name, other.Name) })
	})
}
