package assign

import (
	"encoding/json"
	"maps"
	"reflect"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// rowKind is the name of a map in state.Assignments.
type rowKind int

const (
	taskRow rowKind = iota
	networkRow
	serviceRow
	endpointRow
	nodeRow
	volumeSetRow
	rowKinds
)

// row is an entry in the assignments of all nodes that listen to one of its topics.
type row struct {
	kind     rowKind
	key      string
	version  uint64 // index of the last change
	body     body
	listings []*listing // one per topic
}

// body is the content of a row.
type body interface {
	// value returns the entry in the assignments of a node that has the networks for which knows returns true.
	value(knows func(network string) bool) any
	// same reports whether other, of the same type, has the same content for every node.
	same(other body) bool
}

// json returns the row as "key":value, for one node. It never fails, because these are our own types.
func (r *row) json(knows func(string) bool) []byte {
	key, err := json.Marshal(r.key)
	if err != nil {
		panic(err)
	}
	value, err := json.Marshal(r.body.value(knows))
	if err != nil {
		panic(err)
	}
	out := make([]byte, 0, len(key)+1+len(value))
	return append(append(append(out, key...), ':'), value...)
}

type nodeBody state.AssignedNode

func newNodeBody(n *state.Node) nodeBody {
	return nodeBody{
		ID: n.ID, Hostname: n.Description.Hostname, Mesh: n.Mesh, ControlAddr: n.ControlAddr, Down: down(n),
		Drained: n.Spec.Availability == swarm.NodeAvailabilityDrain, WebAddrs: n.Spec.Labels[state.LabelWebAddress],
	}
}

func (b nodeBody) value(func(string) bool) any { return state.AssignedNode(b) }
func (b nodeBody) same(other body) bool        { return b == other.(nodeBody) }

type volumeSetBody struct{ *state.VolumeSet }

func (b volumeSetBody) value(func(string) bool) any { return b.VolumeSet }
func (b volumeSetBody) same(other body) bool        { return b.Modified == other.(volumeSetBody).Modified }

// only returns m, or a copy without the networks that the node does not have.
func only[V any](m map[string]V, knows func(network string) bool) map[string]V {
	all := true
	for k := range m {
		all = all && knows(k)
	}
	if all {
		return m
	}
	out := map[string]V{}
	for k, v := range m {
		if knows(k) {
			out[k] = v
		}
	}
	if len(out) == 0 {
		return nil
	}
	return out
}

// Patch applies the rows of a delta that are for a single node. It changes neither argument; the result shares rows and
// maps with both.
func Patch(a state.Assignments, d state.Delta) state.Assignments {
	if d.Full {
		a = state.Assignments{}
	}
	return state.Assignments{
		Tasks:     patch(a.Tasks, d.Set.Tasks, d.Remove.Tasks),
		Networks:  patch(a.Networks, d.Set.Networks, d.Remove.Networks),
		Services:  patch(a.Services, d.Set.Services, d.Remove.Services),
		Endpoints: patch(a.Endpoints, d.Set.Endpoints, d.Remove.Endpoints),
		Nodes:     patch(a.Nodes, d.Set.Nodes, d.Remove.Nodes),

		VolumeSets: patch(a.VolumeSets, d.Set.VolumeSets, d.Remove.VolumeSets),
	}
}

// ConcernsTasks reports whether the step from one result of a Set or of Patch to a later one may matter to the node's
// own tasks. Most updates are only about other nodes' tasks. It takes constant time, because such results share the
// maps that have not changed.
func ConcernsTasks(before, after state.Assignments) bool {
	return !isSameMap(before.Tasks, after.Tasks) || !isSameMap(before.Networks, after.Networks) ||
		!isSameMap(before.VolumeSets, after.VolumeSets)
}

func isSameMap[V any](a, b map[string]V) bool {
	return reflect.ValueOf(a).UnsafePointer() == reflect.ValueOf(b).UnsafePointer()
}

func patch[V any](m, set map[string]V, rm []string) map[string]V {
	if m != nil && len(set)+len(rm) == 0 {
		return m
	}
	out := make(map[string]V, len(m)+len(set))
	maps.Copy(out, m)
	maps.Copy(out, set)
	for _, k := range rm {
		delete(out, k)
	}
	return out
}
