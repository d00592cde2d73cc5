package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// Ordered returns a normalized spec for comparisons, without differences that do not matter to a running task. Mounts,
// environment, secrets and configs are sorted, because the docker command reorders some of them in each update. Whether
// the engine creates the directories of bind mounts is left out. The given spec is not changed.
func Ordered(spec swarm.TaskSpec) swarm.TaskSpec {
	spec.RestartPolicy = ShownRestartPolicy(spec.RestartPolicy)
	if spec.ContainerSpec == nil {
		return spec
	}
	c := *spec.ContainerSpec
	c.Mounts = sortedBy(c.Mounts, func(m mount.Mount) string { return m.Target })
	for i := range c.Mounts {
		if b := c.Mounts[i].BindOptions; b != nil {
			c.Mounts[i].BindOptions = withoutCreateMountpoint(*b)
		}
	}
	c.Env = sortedBy(c.Env, func(e string) string { // of two values for one name the last one counts
		name, _, _ := strings.Cut(e, "=")
		return name
	})
	c.Secrets = sortedBy(c.Secrets, func(r *swarm.SecretReference) string {
		if r.File == nil {
			return r.SecretID
		}
		return r.File.Name
	})
	c.Configs = sortedBy(c.Configs, func(r *swarm.ConfigReference) string {
		if r.File == nil {
			return r.ConfigID
		}
		return r.File.Name
	})
	spec.ContainerSpec = &c
	return spec
}

// SameButPlacement reports whether two revisions have the same tasks, apart from where those may run. The order of
// lists does not matter.
func SameButPlacement(a, b *Revision) bool {
	if !samePorts(a.Endpoint, b.Endpoint) {
		return false
	}
	as, bs := Ordered(a.Spec), Ordered(b.Spec)
	as.Placement, bs.Placement = nil, nil
	return reflect.DeepEqual(as, bs) || SameJSON(as, bs)
}

// samePorts compares endpoints, whatever the order of their ports. It avoids reflection, because they may be thousands.
func samePorts(a, b *swarm.EndpointSpec) bool {
	if a == nil || b == nil {
		return a == b
	}
	if a.Mode != b.Mode {
		return false
	}
	return slices.Equal(a.Ports, b.Ports) || slices.Equal(OrderedPorts(a).Ports, OrderedPorts(b).Ports)
}

// ShownRestartPolicy returns a copy of a policy as Docker shows it, with its condition and its attempts; nil for none.
func ShownRestartPolicy(in *swarm.RestartPolicy) *swarm.RestartPolicy {
	if in == nil {
		return nil
	}
	p := *in
	p.Condition = cmp.Or(p.Condition, swarm.RestartPolicyConditionAny)
	p.MaxAttempts = cmp.Or(p.MaxAttempts, new(uint64))
	return &p
}

// withoutCreateMountpoint returns the other bind options, or nil if none is set.
func withoutCreateMountpoint(o mount.BindOptions) *mount.BindOptions {
	o.CreateMountpoint = false
	if o == (mount.BindOptions{}) {
		return nil
	}
	return &o
}

// OrderedService is Ordered for a whole service. Two specs that differ only in the order of lists where it does not
// matter become equal.
func OrderedService(s swarm.ServiceSpec) swarm.ServiceSpec {
	s.TaskTemplate = Ordered(s.TaskTemplate)
	s.EndpointSpec = OrderedPorts(s.EndpointSpec)
	return s
}

// OrderedPorts is Ordered for a service's published ports.
func OrderedPorts(e *swarm.EndpointSpec) *swarm.EndpointSpec {
	if e == nil {
		return nil
	}
	c := *e
	c.Ports = slices.Clone(e.Ports)
	slices.SortStableFunc(c.Ports, func(a, b swarm.PortConfig) int {
		return cmp.Or(cmp.Compare(a.TargetPort, b.TargetPort), cmp.Compare(a.Protocol, b.Protocol),
			cmp.Compare(a.PublishedPort, b.PublishedPort))
	})
	return &c
}

func sortedBy[T any](list []T, key func(T) string) []T {
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b T) int { return strings.Compare(key(a), key(b)) })
	return list
}

// ShownUpdateConfig fills in the keywords that Docker shows even if a config leaves them out.
func ShownUpdateConfig(in *swarm.UpdateConfig) *swarm.UpdateConfig {
	if in == nil {
		return nil
	}
	u := *in
	u.FailureAction = cmp.Or(u.FailureAction, swarm.UpdateFailureActionPause)
	u.Order = cmp.Or(u.Order, swarm.UpdateOrderStopFirst)
	return &u
}

// SameJSON compares specs as clients see them: an empty list equals none.
func SameJSON(a, b any) bool {
	x, err1 := json.Marshal(a)
	y, err2 := json.Marshal(b)
	return err1 == nil && err2 == nil && bytes.Equal(x, y)
}
