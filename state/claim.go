package state

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// LabelVolumePlacement says how many volumes the replicas of a service have for each name. `meshswarm deploy` gives
// new services VolumesShared. Without the label, a service with several replicas has a volume on each of its nodes.
const (
	LabelVolumePlacement = "meshswarm.volumes.placement"
	// VolumesShared makes a named volume one volume on one node, beside which all its users run.
	VolumesShared = "shared"
	// VolumesPerNode lets replicas spread, with a volume on each node.
	VolumesPerNode = "per-node"
)

// Claim says that a service, or one of its slots, uses a Holding of the node that has the claim. Only the leader writes
// claims, so they can be trusted where a node's report cannot.
type Claim struct {
	// Service is the name, so that the claim holds for a service that is removed and created again.
	Service string `json:"Service"`
	// Slot is 0 for a volume that all replicas share, and for a global service.
	Slot int `json:"Slot,omitempty"`
	// Kind is empty for a named volume. Name is the volume's name, or else DataPath.Path. It has no templates.
	Kind PathKind `json:"Kind,omitempty"`
	Name string   `json:"Name"`
}

// CompareClaims is the order of Node.Claims.
func CompareClaims(a, b Claim) int {
	return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Kind, b.Kind),
		cmp.Compare(a.Name, b.Name))
}

// NodeClaim is a Claim with its node.
type NodeClaim struct {
	Claim
	Node *Node
}

// SharesVolumes reports whether all replicas of a service use one volume for each name, together with the other
// services that mount it. That is not so if the spec asks for tasks on several nodes, or gives up its volumes.
func SharesVolumes(spec *swarm.ServiceSpec) bool {
	if spec.Labels[LabelVolumePlacement] != VolumesShared {
		return false
	}
	if p := spec.TaskTemplate.Placement; p != nil && (p.MaxReplicas > 0 || len(p.Preferences) > 0) {
		return false
	}
	waits, _ := WaitsForVolumes(&Service{Spec: *spec})
	return waits
}

// MovesWith reports whether a set has the kept unnamed volumes of a task's slot.
func (s *VolumeSet) MovesWith(t *Task) bool {
	if !s.Unnamed || len(s.Volumes) == 0 || (t.Hook && !t.Files) {
		return false
	}
	return slices.ContainsFunc(s.Users, func(u VolumeUser) bool {
		return u.Service == t.ServiceName && u.Slot == t.Slot
	})
}

// Failed reports whether the last change of a set's holder has failed, and no other has begun.
func (s *VolumeSet) Failed() bool { return s.Change == nil && s.Last != nil && s.Last.Err != "" }
