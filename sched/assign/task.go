package assign

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// taskBody is a task as its own node receives it, with its spec and the service's labels and credentials.
type taskBody struct {
	task     *state.Task
	revision *state.Revision // nil: none
	labels   map[string]string
	auth     string
	former   state.FormerPorts
	discards []state.Discard
	machine  state.TaskMachine
	order    state.TaskOrder
	canSleep bool
	// networks are those that the node needs for this task.
	networks []string
}

func newTaskBody(v source, t *state.Task) *taskBody {
	b := &taskBody{task: t, revision: v.Revision(t.ServiceID, t.SpecVersion)}
	if s := v.Service(t.ServiceID); s != nil {
		b.labels = s.Spec.Labels
		if s.Confinement.PublicOnly {
			b.labels = egress.Confine(b.labels)
		}
		if v.Cluster().HoldsTasksOn(v.Node(t.NodeID)) {
			b.labels = egress.Hold(b.labels)
		}
		b.machine = s.Machine.For(t)
		b.canSleep = s.SleepAfter() > 0
		b.order = v.TaskOrder(s)
		b.auth = s.RegistryAuthFor(t)
		b.former = s.FormerPorts[t.SpecVersion]
		if b.revision != nil && !s.PendingDelete {
			b.discards = state.DiscardsInTheWay(v.Node(t.NodeID), t, b.revision.Spec.ContainerSpec, b.labels)
		}
		if b.auth != "" && b.revision != nil && registryOf(&b.revision.Spec) != registryOf(&s.Spec.TaskTemplate) {
			b.auth = "" // the registry of a hook, or of an earlier spec, must not get the credentials
		}
	}
	if !state.Terminal(t.Status.State) {
		for _, l := range t.Networks {
			b.networks = append(b.networks, l.NetworkID)
		}
	}
	return b
}

// registryOf returns the host in the name of a spec's image, or "" if it has none.
func registryOf(spec *swarm.TaskSpec) string {
	if spec.ContainerSpec == nil {
		return ""
	}
	host, _, ok := strings.Cut(spec.ContainerSpec.Image, "/")
	isHost := host == "localhost" || strings.ContainsAny(host, ".:") || host != strings.ToLower(host)
	if !ok || !isHost {
		return ""
	}
	return host
}

func (b *taskBody) value(func(string) bool) any {
	a := state.AssignedTask{Task: *b.task, ServiceLabels: b.labels, RegistryAuth: b.auth, FormerPorts: b.former}
	a.Discards = b.discards
	a.Machine = b.machine
	a.Order = b.order
	a.CanSleep = b.canSleep
	if b.revision != nil {
		a.Spec = b.revision.Spec
		a.EndpointSpec = portrange.Convert(portrange.Pack).Endpoint(b.task.Published(b.revision.Endpoint))
	}
	return a
}

// same ignores a status that the node itself has reported, unless the task has ended: a node that has lost its own
// record must not start the task again.
func (b *taskBody) same(other body) bool {
	o := other.(*taskBody)
	sameService := b.auth == o.auth && maps.Equal(b.labels, o.labels) && maps.Equal(b.former, o.former)
	if !sameService || b.revision != o.revision || !slices.Equal(b.networks, o.networks) {
		return false
	}
	if !slices.Equal(b.discards, o.discards) || !b.machine.Equal(o.machine) || b.canSleep != o.canSleep {
		return false
	}
	if !b.order.Equal(o.order) {
		return false
	}
	return b.task.Modified == o.task.Modified || isEcho(b.task, o.task)
}

// isEcho reports whether two versions of a task differ only in what its node reported.
func isEcho(a, b *state.Task) bool {
	if a.AppliedAt.Equal(b.AppliedAt) || state.Terminal(a.Status.State) || state.Terminal(b.Status.State) {
		return false
	}
	return a.SpecVersion == b.SpecVersion && a.DesiredState == b.DesiredState && a.NodeID == b.NodeID &&
		a.Slot == b.Slot && a.ServiceID == b.ServiceID && a.ServiceName == b.ServiceName &&
		a.Iteration == b.Iteration && a.Crashes == b.Crashes && a.Version == b.Version &&
		slices.EqualFunc(a.Networks, b.Networks, sameAttachment) &&
		slices.EqualFunc(a.GenericResources, b.GenericResources, sameGeneric) &&
		slices.Equal(a.HostPorts, b.HostPorts) && slices.Equal(a.Volumes, b.Volumes) &&
		(a.Readiness == nil || b.Readiness == nil || slices.Equal(a.Readiness.Probe, b.Readiness.Probe))
}

func sameAttachment(a, b state.Attachment) bool {
	return a.NetworkID == b.NetworkID && slices.Equal(a.Addresses, b.Addresses) && slices.Equal(a.Aliases, b.Aliases)
}

func sameGeneric(a, b swarm.GenericResource) bool {
	return equalPointers(a.NamedResourceSpec, b.NamedResourceSpec) &&
		equalPointers(a.DiscreteResourceSpec, b.DiscreteResourceSpec)
}

func equalPointers[T comparable](a, b *T) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}
