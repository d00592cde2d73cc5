package compose

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// Rules are the managers' validations of single specs, which do not depend on the swarm's state. If they refuse a spec,
// that is an error of the files, with its line, before anything is created. Each method returns the reason, or nil.
type Rules interface {
	Service(swarm.ServiceSpec) error
	Network(name string, o network.CreateOptions) error
	Secret(swarm.SecretSpec) error
	Config(swarm.ConfigSpec) error
	Volume(volume.CreateOptions) error
}

// specPart is a key of a service, and a function that removes it from the spec.
type specPart struct {
	key     string
	without func(*serviceSpec, *containerSpec)
}

// Short names for the table.
type (
	serviceSpec   = swarm.ServiceSpec
	containerSpec = swarm.ContainerSpec
)

// specParts are in the order in which validateService tries them. Labels come last, because templates in other keys may
// refer to them.
var specParts = []specPart{
	// copiesKey comes first, because its labels are refused once the volumes are removed.
	{copiesKey, func(s *serviceSpec, _ *containerSpec) {
		s.Labels = maps.Clone(s.Labels)
		maps.DeleteFunc(s.Labels, func(key, _ string) bool { return slices.Contains(state.CopyLabels(), key) })
	}},
	{egressKey, withoutLabel(egress.Label)},
	{"deploy.resources", func(s *serviceSpec, _ *containerSpec) { s.TaskTemplate.Resources = nil }},
	{"deploy.restart_policy", func(s *serviceSpec, _ *containerSpec) { s.TaskTemplate.RestartPolicy = nil }},
	{"deploy.placement.constraints", withoutPlacement(func(p *swarm.Placement) { p.Constraints = nil })},
	{"deploy.placement.preferences", withoutPlacement(func(p *swarm.Placement) { p.Preferences = nil })},
	{"deploy.placement.max_replicas_per_node", withoutPlacement(func(p *swarm.Placement) { p.MaxReplicas = 0 })},
	{"deploy.update_config", func(s *serviceSpec, _ *containerSpec) { s.UpdateConfig = nil }},
	{"deploy.rollback_config", func(s *serviceSpec, _ *containerSpec) { s.RollbackConfig = nil }},
	{"ports", withoutEndpoint(func(e *swarm.EndpointSpec) { e.Ports = nil })},
	{"deploy.endpoint_mode", withoutEndpoint(func(e *swarm.EndpointSpec) { e.Mode = "" })},
	{"networks", func(s *serviceSpec, _ *containerSpec) { s.TaskTemplate.Networks = nil }},
	{"tmpfs", withoutMounts(true)},
	{"volumes", withoutMounts(false)},
	{"secrets", withoutSecrets},
	{"configs", func(_ *serviceSpec, c *containerSpec) { c.Configs = nil }},
	{"healthcheck", func(_ *serviceSpec, c *containerSpec) { c.Healthcheck = nil }},
	{"environment", func(_ *serviceSpec, c *containerSpec) { c.Env = nil }},
	{"hostname", func(_ *serviceSpec, c *containerSpec) { c.Hostname = "" }},
	{"dns", func(_ *serviceSpec, c *containerSpec) { c.DNSConfig = nil }},
	{"stop_grace_period", func(_ *serviceSpec, c *containerSpec) { c.StopGracePeriod = nil }},
	{"security_opt", func(_ *serviceSpec, c *containerSpec) { c.Privileges = nil }},
	{"cap_add", func(_ *serviceSpec, c *containerSpec) { c.CapabilityAdd = nil }},
	{"cap_drop", func(_ *serviceSpec, c *containerSpec) { c.CapabilityDrop = nil }},
	{"stop_signal", func(_ *serviceSpec, c *containerSpec) { c.StopSignal = "" }},
	{"sysctls", func(_ *serviceSpec, c *containerSpec) { c.Sysctls = nil }},
	{"ulimits", func(_ *serviceSpec, c *containerSpec) { c.Ulimits = nil }},
	{"isolation", func(_ *serviceSpec, c *containerSpec) { c.Isolation = "" }},
	{"pre_start", withoutLabel(state.LabelPreStart)},
	{"post_start", withoutLabel(state.LabelPostStart)},
	{"pre_stop", withoutLabel(state.LabelPreStop)},
	{"deploy.mode", func(s *serviceSpec, _ *containerSpec) { s.Mode = swarm.ServiceMode{} }},
	{"labels", func(_ *serviceSpec, c *containerSpec) { c.Labels = nil }},
	{webKey, func(s *serviceSpec, _ *containerSpec) {
		s.Labels = maps.Clone(s.Labels)
		delete(s.Labels, state.LabelWeb)
	}},
	{"deploy.labels", func(s *serviceSpec, _ *containerSpec) { s.Labels = nil }},
}

// withoutSecrets also removes their variables, which would be an error of their own.
func withoutSecrets(s *serviceSpec, c *containerSpec) {
	if len(c.Secrets) > 0 {
		c.Secrets, c.Labels = nil, maps.Clone(c.Labels)
		delete(c.Labels, state.LabelSecretEnv)
		withoutLabel(state.LabelSecretEnv)(s, c)
	}
}

func withoutPlacement(clear func(*swarm.Placement)) func(*serviceSpec, *containerSpec) {
	return func(s *serviceSpec, _ *containerSpec) {
		p := *s.TaskTemplate.Placement
		clear(&p)
		s.TaskTemplate.Placement = &p
	}
}

func withoutEndpoint(clear func(*swarm.EndpointSpec)) func(*serviceSpec, *containerSpec) {
	return func(s *serviceSpec, _ *containerSpec) {
		e := *s.EndpointSpec
		clear(&e)
		s.EndpointSpec = &e
	}
}

// withoutMounts also removes the seeds of volumes, which would be an error of their own.
func withoutMounts(tmpfs bool) func(*serviceSpec, *containerSpec) {
	return func(_ *serviceSpec, c *containerSpec) {
		c.Mounts = slices.DeleteFunc(slices.Clone(c.Mounts), func(m mount.Mount) bool {
			return !tmpfs || m.Type == mount.TypeTmpfs
		})
		if !tmpfs {
			c.Secrets = slices.DeleteFunc(slices.Clone(c.Secrets), state.IsSeed)
		}
	}
}

// validateService validates a service with the rules. To find the key that causes an error, it removes one key after
// the other, until the error changes. That key stays removed, so that further errors are found, too.
func (l *load) validateService(key string, spec swarm.ServiceSpec) {
	if l.Rules == nil {
		return
	}
	spec = keepingUnnamed(withIDs(spec))
	if l.Rules.Service(asNewService(spec)) == nil {
		return // the managers check it again, when it is known whether the service is new
	}
	refuse := l.refusalReporter()
	suspects := slices.Clone(specParts)
	service := valueAt(l.model["services"], key)
	for err := l.Rules.Service(spec); err != nil; {
		i := slices.IndexFunc(suspects, func(p specPart) bool {
			return !isSameRefusal(err, l.Rules.Service(without(spec, p)))
		})
		if i < 0 {
			refuse(err, spec.Name, "services", key)
			return
		}
		at := suspects[i].key
		if (strings.HasPrefix(at, "x-") || hookLabels[at] != "") && valueAt(service, at) == nil {
			at = "deploy.labels" // the file has the label that this key stands for
		} else if at == "networks" && valueAt(service, "network_mode") != nil {
			at = "network_mode"
		}
		refuse(err, spec.Name, slices.Concat([]string{"services", key}, strings.Split(at, "."))...)
		spec = without(spec, suspects[i])
		suspects = slices.Delete(suspects, i, i+1)
		err = l.Rules.Service(spec)
	}
}

// asNewService returns a spec whose replicas share their volumes, unless the files say otherwise. A deploy gives that
// label to the services that it creates.
func asNewService(spec swarm.ServiceSpec) swarm.ServiceSpec {
	labels := map[string]string{state.LabelVolumePlacement: state.VolumesShared}
	maps.Copy(labels, spec.Labels)
	spec.Labels = labels
	return spec
}

// keepingUnnamed returns a spec that keeps its unnamed volumes, unless the files say otherwise. A deploy gives its
// services that label, and so they can have copies without a named volume.
func keepingUnnamed(spec swarm.ServiceSpec) swarm.ServiceSpec {
	labels := map[string]string{state.LabelKeepUnnamed: "true"}
	maps.Copy(labels, spec.Labels)
	spec.Labels = labels
	return spec
}

// isSameRefusal reports whether the rules have repeated an error. It only compares, so no wording matters.
func isSameRefusal(err, again error) bool { return again != nil && again.Error() == err.Error() }

// refusalReporter returns a function that reports errors of the rules, except for places that already have another
// problem, which is then the cause.
func (l *load) refusalReporter() func(err error, name string, path ...string) {
	known := slices.Clone(l.problemPaths)
	return func(err error, name string, path ...string) {
		within := func(fault []string) bool { return len(fault) >= len(path) && slices.Equal(fault[:len(path)], path) }
		if err != nil && !slices.ContainsFunc(known, within) {
			l.errorAbout(path, "%s", inFiles(err, name))
		}
	}
}

func without(s swarm.ServiceSpec, p specPart) swarm.ServiceSpec {
	c := *s.TaskTemplate.ContainerSpec
	s.TaskTemplate.ContainerSpec = &c
	p.without(&s, &c)
	return s
}

// withIDs sets placeholders for the IDs of a service's secrets and configs, which do not exist yet.
func withIDs(s swarm.ServiceSpec) swarm.ServiceSpec {
	c := *s.TaskTemplate.ContainerSpec
	c.Secrets, c.Configs = slices.Clone(c.Secrets), slices.Clone(c.Configs)
	for i := range c.Secrets {
		r := *c.Secrets[i]
		r.SecretID = "?"
		c.Secrets[i] = &r
	}
	for i := range c.Configs {
		r := *c.Configs[i]
		r.ConfigID = "?"
		c.Configs[i] = &r
	}
	s.TaskTemplate.ContainerSpec = &c
	return s
}

// flagWords replaces the flags in the rules' texts by keys of Compose files.
var flagWords = strings.NewReplacer("--ipv6", "enable_ipv6: true", "--ip-range", "ip_range", "--max-concurrent",
	"deploy.replicas")

// inFiles returns a text of the rules without the API's name for the place, because the error has the line.
func inFiles(err error, name string) string {
	text := err.Error()
	for _, place := range []string{"ContainerSpec: ", "TaskSpec: ", "EndpointSpec: ", "service " + name + ": "} {
		text = strings.TrimPrefix(text, place)
	}
	return flagWords.Replace(text)
}

// validateObjects validates the stack's other objects with the rules.
func (l *load) validateObjects() {
	if l.Rules == nil {
		return
	}
	refuse := l.refusalReporter()
	for _, n := range l.stack.Networks {
		if !n.External {
			refuse(l.Rules.Network(n.Name, n.Options), n.Key, "networks", n.Key)
		}
	}
	for _, s := range l.stack.Secrets {
		if !s.External {
			refuse(l.Rules.Secret(s.Spec), s.Key, "secrets", s.Key)
		}
	}
	for _, c := range l.stack.Configs {
		if !c.External {
			refuse(l.Rules.Config(c.Spec), c.Key, "configs", c.Key)
		}
	}
	for _, v := range l.stack.Volumes {
		if !v.External && v.Options.ClusterVolumeSpec != nil {
			refuse(l.Rules.Volume(v.Options), v.Key, "volumes", v.Key)
		}
	}
}
