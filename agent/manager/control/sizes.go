package control

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/reason"
)

// This file refuses changes that cannot be stored, or that leave the leader no room for its own additions.

const (
	// leaderRoom is the part of an entry that users cannot fill: for addresses, statuses, and what nodes report.
	leaderRoom = 64 << 10
	// A node gets the spec with each task. maxAssigned limits the sum for a service whose spec exceeds usualSpec.
	usualSpec   = 16 << 10
	maxAssigned = 256 << 20
)

// tooLargeError is an invalid argument, and also state.ErrTooLarge.
type tooLargeError struct{ error }

func (tooLargeError) Unwrap() []error { return []error{cerrdefs.ErrInvalidArgument, state.ErrTooLarge} }

// InvalidParameter gives the error its status in Docker's API.
func (tooLargeError) InvalidParameter() {}

// checkSizes returns an error that names what is too large about a change, if anything is.
func checkSizes(v state.View, ops []state.Op) error {
	isDeploy := func(op state.Op) bool { return op.Object.Kind() == state.KindDeploy }
	ops = slices.DeleteFunc(slices.Clone(ops), isDeploy) // propose stores them in parts
	if hasRoom(v, ops) {
		return nil
	}

	o := slices.MaxFunc(ops, func(a, b state.Op) int { return cmp.Compare(opSize(a), opSize(b)) }).Object
	const text = "%s is too large to be stored: %s. A change may take %d KiB, including %s"
	including := "room for what the swarm adds"
	if o.Kind() == state.KindService {
		including = "a copy for its tasks, and the spec before an update. So keep the spec below 500 KiB"
	}
	if n := countOf(ops, o.Kind()); n > 1 && o.Kind() == state.KindService {
		including = fmt.Sprintf("all %d services that it concerns", n)
	}
	return tooLargeError{fmt.Errorf(text, nameOf(o), largestPart(o), state.MaxBatch>>10, including)}
}

func countOf(ops []state.Op, k state.Kind) (n int) {
	for _, op := range ops {
		if op.Object.Kind() == k {
			n++
		}
	}
	return n
}

// hasRoom reports whether a change fits into the log, and its objects will with the leader's additions.
func hasRoom(v state.View, ops []state.Op) bool {
	if entrySize(ops) > state.MaxBatch {
		return false
	}
	for _, op := range ops {
		if op.Action != state.Create && !op.SpecChange {
			continue
		}
		limit := state.MaxBatch - leaderRoom
		switch o := op.Object.(type) {
		case *state.Service:
			if old := v.Service(o.ID); !canBeUpdated(o) && (old == nil || canBeUpdated(old)) {
				return false
			}

			// A service that 0.5 or older has stored may leave no room, and must go on working.
			if old := v.Service(o.ID); old != nil {
				if len(newPorts(o, old)) == 0 {
					continue
				}
				limit = state.MaxBatch
			}
			op.Object = withEndpoint(o)
		case *state.Revision, *state.Task:
			continue
		}
		if opSize(op) > limit && !wasAsLarge(v, op.Object, limit) {
			return false
		}
	}
	return true
}

// canBeUpdated reports whether a restart of a service fits into the log. It stores the spec three times: as the next
// one, as the previous one, and for the tasks.
func canBeUpdated(s *state.Service) bool {
	restarted := *s
	restarted.Endpoint = (&state.Service{}).Endpoint // hasRoom checks the room for ports
	restarted.PreviousSpec = &s.Spec
	return entrySize([]state.Op{updateOp(&restarted), {Action: state.Create, Object: s.Revision()}}) <= state.MaxBatch
}

// wasAsLarge reports whether the stored version of an object is above a limit already. Services do not count: one with
// too many ports has never run.
func wasAsLarge(v state.View, o state.Object, limit int) bool {
	if o.Kind() == state.KindService {
		return false
	}
	return slices.ContainsFunc(v.ByIDPrefix(o.Kind(), o.Key(), 1), func(old state.Object) bool {
		return old.Key() == o.Key() && opSize(updateOp(old)) > limit
	})
}

// withEndpoint returns a service with the ports that the leader will copy into its endpoint.
func withEndpoint(s *state.Service) *state.Service {
	c := *s
	if e := s.Spec.EndpointSpec; e != nil {
		c.Endpoint.Spec.Ports, c.Endpoint.Ports = e.Ports, e.Ports
	}
	return &c
}

// sortPorts puts the ports of a spec into the order in which they take the least room.
func sortPorts(spec *swarm.ServiceSpec) { spec.EndpointSpec = portrange.Sort(spec.EndpointSpec) }

// shrink drops what a removed service no longer needs, so that even one that fills an entry can be removed.
func shrink(removed *state.Service) {
	removed.PreviousSpec, removed.PreviousRegistryAuth = nil, ""
	removed.Endpoint.Spec.Ports = nil
	maps.DeleteFunc(removed.Spec.Labels, func(key, _ string) bool {
		return !strings.HasPrefix(key, "meshswarm") && key != state.LabelStack
	})
}

// entrySize returns the size of a change in the log, or more than state.MaxBatch. The proposal reports other errors.
func entrySize(ops []state.Op) int {
	data, err := state.Batch{Ops: ops}.Encode(state.Oldest)
	if errors.Is(err, state.ErrTooLarge) {
		return state.MaxBatch + 1
	}
	return len(data)
}

func opSize(op state.Op) int { return entrySize([]state.Op{op}) }

func jsonSize(value any) int {
	text, _ := json.Marshal(value) // plain data
	return len(text)
}

// nameOf names an object for its user.
func nameOf(o state.Object) string {
	switch o := o.(type) {
	case *state.Cluster:
		return "the swarm's spec"
	case *state.Node:
		return "node " + o.Name()
	}
	return string(o.Kind()) + " " + reason.Clip(annotationsOf(o).Name, 64)
}

func annotationsOf(o state.Object) swarm.Annotations {
	switch o := o.(type) {
	case *state.Cluster:
		return o.Spec.Annotations
	case *state.Node:
		return o.Spec.Annotations
	case *state.Service:
		return o.Spec.Annotations
	case *state.Network:
		return o.Spec.Annotations
	case *state.ClusterVolume:
		return swarm.Annotations{Name: o.Spec.Name, Labels: o.Spec.Labels}
	case state.Content:
		return *o.Annotations()
	}
	return swarm.Annotations{Name: o.Key()}
}

// part is something in an object that its user can make smaller.
type part struct {
	subject string // in the plural
	bytes   int
}

// largestPart says what takes the most room in an object: "its labels take 900 KiB".
func largestPart(o state.Object) string {
	parts := []part{{"its labels", jsonSize(annotationsOf(o).Labels)}}
	switch o := o.(type) {
	case *state.Service:
		parts = specParts(&o.Spec)
	default:
		parts = append(parts, part{"its options and content", jsonSize(o) - parts[0].bytes})
	}
	p := slices.MaxFunc(parts, func(a, b part) int { return cmp.Compare(a.bytes, b.bytes) })
	return fmt.Sprintf("%s take %d KiB", p.subject, p.bytes>>10)
}

// specSize returns how many bytes a service's spec takes in the log.
func specSize(s *swarm.ServiceSpec) int {
	return jsonSize(portrange.Convert(portrange.Pack).Spec(s))
}

func specParts(s *swarm.ServiceSpec) []part {
	c := cmp.Or(s.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})
	parts := []part{
		{"its labels", jsonSize(s.Labels)},
		{"its published ports", specSize(&swarm.ServiceSpec{EndpointSpec: s.EndpointSpec})},
		{"its environment variables", jsonSize(c.Env)},
		{"its container labels", jsonSize(c.Labels)},
		{"its command and arguments", jsonSize(c.Command) + jsonSize(c.Args)},
		{"its mounts", jsonSize(c.Mounts)},
		{"its secrets", jsonSize(c.Secrets)},
		{"its configs", jsonSize(c.Configs)},
		{"its networks and aliases", jsonSize(s.TaskTemplate.Networks)},
		{"its placement rules", jsonSize(s.TaskTemplate.Placement)},
	}
	rest := specSize(s)
	for _, p := range parts {
		rest -= p.bytes
	}
	return append(parts, part{"its other settings", rest})
}

// checkAssigned refuses a service whose tasks together would take too much memory on their nodes and on the leader,
// which sends them. A service that is beyond the limit already stays accepted. old may be nil.
func checkAssigned(v state.View, s, old *state.Service) error {
	each, perNode := assignedSize(v, s)
	if each <= usualSpec || each*perNode <= maxAssigned {
		return nil
	}
	if old != nil {
		if each, perNode := assignedSize(v, old); each > usualSpec && each*perNode > maxAssigned {
			return nil
		}
	}
	return apierr.Invalid("%s is too large for so many replicas: %s, and a node gets a copy for each of its %d "+
		"tasks. Together they may take %d MiB", nameOf(s), largestPart(s), perNode, maxAssigned>>20)
}

// assignedSize returns the bytes that a node gets for each task of a service, and how many tasks it gets on average.
func assignedSize(v state.View, s *state.Service) (each, perNode uint64) {
	var tasks *uint64
	if m := s.Spec.Mode.Replicated; m != nil {
		tasks = m.Replicas
	} else if m := s.Spec.Mode.ReplicatedJob; m != nil {
		tasks = cmp.Or(m.TotalCompletions, m.MaxConcurrent) // finished tasks stay
	}
	if tasks == nil || *tasks <= maxAssigned/state.MaxBatch {
		return 0, 0
	}
	return uint64(specSize(&s.Spec)), min(*tasks, maxAssigned) / uint64(max(len(v.Nodes()), 1))
}

// shownUpdate returns the status of a service's update. If the leader has set the service aside, it could not store
// that the update is stuck, and clients would wait for good.
func shownUpdate(v state.View, s *state.Service) *swarm.UpdateStatus {
	why := state.WhySetAside(v, s)
	if why.Empty() {
		return s.UpdateStatus
	}
	return &swarm.UpdateStatus{State: swarm.UpdateStatePaused, StartedAt: new(s.UpdatedAt), Message: why.String()}
}
