package state

import (
	"cmp"
	"path"
	"slices"
	"strings"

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

// IsMountedBy reports whether the next task of the claim's slot would make the claim again on its node.
func (c NodeClaim) IsMountedBy(s *Service) bool {
	return slices.Contains(nextClaims(s, c.Slot, c.Node), c.Claim)
}

// nextClaims returns what the next task of a slot would claim on a node.
func nextClaims(s *Service, slot int, n *Node) []Claim {
	next := &Task{ServiceID: s.ID, ServiceName: s.Spec.Name, Slot: slot}
	return TaskClaims(next, s, s.Spec.TaskTemplate.ContainerSpec, n)
}

// TaskClaims returns what a task of a service claims on a node, if it has the container c: its named volumes, its
// directories with data, and the kept volumes that the node has reported.
func TaskClaims(t *Task, s *Service, c *swarm.ContainerSpec, n *Node) (claims []Claim) {
	spec := s.Spec
	spec.TaskTemplate.ContainerSpec = c

	slot := t.Slot
	if s.Mode().PerNode() {
		slot = 0
	}
	add := func(slot int, kind PathKind, name string) {
		if name != "" {
			claims = append(claims, Claim{Service: spec.Name, Slot: slot, Kind: kind, Name: name})
		}
	}

	for _, source := range LocalVolumes(c) {
		name := lastingName(source, t, s, n)
		switch {
		case name != source:
			add(slot, "", name)
		case SharesVolumes(&spec):
			add(0, "", name)
		case slot > 1 && RunsOnce(s): // its only task may get another slot, as when the service is created again
			add(0, "", name)
			add(slot, "", name)
		default:
			add(slot, "", name)
		}
	}

	for _, source := range ownDirectories(&spec, t, s, n) {
		add(slot, PathDirectory, source)
	}

	for _, p := range n.Paths {
		if p.Slot == t.Slot && p.KeptFor(&spec) && t.GetsKept() {
			add(slot, PathKept, p.Path)
		}
	}

	return claims
}

// ownDirectories returns the sources of a task's bind mounts that are data on its node's own disk.
func ownDirectories(spec *swarm.ServiceSpec, t *Task, s *Service, n *Node) (found []string) {
	binds := Binds(spec.TaskTemplate.ContainerSpec)
	if len(binds) == 0 || spec.Labels[LabelSharedBinds] == "true" {
		return nil
	}

	data := DataOf(spec, nil)
	for _, m := range binds {
		source := lastingName(m.Source, t, s, n)
		isData := slices.ContainsFunc(data, func(d Data) bool { return d.Path == m.Source && d.Kind != DataShared })
		isReported := slices.ContainsFunc(n.Paths,
			func(p DataPath) bool { return p.Kind == PathDirectory && p.Path == source })
		if source != "" && (isData || isReported) {
			found = append(found, path.Clean(source))
		}
	}
	return found
}

// lastingName fills in the templates in the source of a task's mount on a node. It returns "" if no later task gets the
// same source, or if the template is broken, so that the task is rejected.
func lastingName(source string, t *Task, s *Service, n *Node) string {
	switch {
	case !strings.Contains(source, "{{"):
		return source
	case strings.Contains(source, ".Task.ID"), strings.Contains(source, ".Task.Name"):
		return ""
	}

	there := *t
	there.NodeID = n.ID
	name, err := NewPlaceholders(&there, s.Spec.Labels, n.Description.Hostname, n.Description.Platform).Expand(source)
	if err != nil {
		return ""
	}
	return name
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

// GetsKept reports whether a task mounts the kept volumes of its slot. A one-off command gets its own.
func (t *Task) GetsKept() bool { return !t.Hook || t.Files || t.SharesKept }

// MovesWith reports whether a set has the kept unnamed volumes of a task's slot.
func (s *VolumeSet) MovesWith(t *Task) bool {
	if !s.Unnamed || len(s.Volumes) == 0 || !t.GetsKept() {
		return false
	}
	return slices.ContainsFunc(s.Users, func(u VolumeUser) bool {
		return u.Service == t.ServiceName && u.Slot == t.Slot
	})
}

// Failed reports whether the last change of a set's holder has failed, and no other has begun.
func (s *VolumeSet) Failed() bool { return s.Change == nil && s.Last != nil && s.Last.Err != "" }
