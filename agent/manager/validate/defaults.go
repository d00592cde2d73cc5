package validate

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/pkg/namesgenerator"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Lowercase returns a keyword as Docker stores it. The API also accepts "TCP" and "Host".
func Lowercase[T ~string](word T) T { return T(strings.ToLower(string(word))) }

// normalize fills in what Docker's engine fills in before it stores a spec, and validates everything that can be
// checked without the rest of the swarm. It does not change the caller's spec.
func normalize(in swarm.ServiceSpec) (swarm.ServiceSpec, error) {
	s := in
	if s.Name == "" {
		s.Name = namesgenerator.GetRandomName(0)
	}
	// Clients send back what they have read, so drop the labels that only the API's answers have.
	s.Labels = reason.Labeled(Labels(s.Labels))
	if _, shown := s.Labels[state.LabelStackState]; shown {
		s.Labels = maps.Clone(s.Labels)
		delete(s.Labels, state.LabelStackState)
	}
	var err error
	if s.Mode, err = modeDefaults(s.Mode); err != nil {
		return s, err
	}
	if err := unsupportedService(&s); err != nil {
		return s, err
	}
	s.TaskTemplate.Runtime = cmp.Or(s.TaskTemplate.Runtime, swarm.RuntimeContainer)
	if s.TaskTemplate.ContainerSpec != nil {
		c := *s.TaskTemplate.ContainerSpec
		// It is shown as "default" and stored as "": reading a spec and sending it back must change nothing.
		if c.Isolation.IsDefault() {
			c.Isolation = container.IsolationEmpty
		}
		c.Mounts = mountDefaults(c.Mounts)
		c.Secrets, c.Configs = sortedSecrets(c.Secrets), sortedConfigs(c.Configs)
		s.TaskTemplate.ContainerSpec = &c
	}
	if state.Scheduled(&s) && s.TaskTemplate.RestartPolicy == nil { // one try for each time, as with cron
		s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	}
	s.TaskTemplate.Placement = placementDefaults(s.TaskTemplate.Placement)
	// The deprecated list only counts if the other one is empty, as in Docker.
	if len(s.TaskTemplate.Networks) == 0 {
		s.TaskTemplate.Networks = s.Networks //lint:ignore SA1019 old clients use it
	}
	s.Networks = nil //lint:ignore SA1019 see above
	s.EndpointSpec = endpointDefaults(s.EndpointSpec, state.OwnNetworkOf(&s.TaskTemplate) == network.NetworkHost)
	state.FillUpdateConfigs(&s, state.ShownUpdateConfig)
	return s, validateService(&s)
}

// endpointDefaults fills in an endpoint's defaults. In the machine's network (host), a container's ports are the
// machine's.
func endpointDefaults(in *swarm.EndpointSpec, host bool) *swarm.EndpointSpec {
	if in == nil {
		return nil
	}
	e := &swarm.EndpointSpec{Mode: cmp.Or(in.Mode, swarm.ResolutionModeVIP)}
	for _, p := range in.Ports {
		p.Protocol = cmp.Or(Lowercase(p.Protocol), swarm.PortConfigProtocolTCP)
		p.PublishMode = cmp.Or(Lowercase(p.PublishMode), swarm.PortConfigPublishModeIngress)
		if host && !state.Ingress(p) && p.PublishedPort == 0 {
			p.PublishedPort = p.TargetPort
		}
		e.Ports = append(e.Ports, p)
	}
	return e
}

// WithDefaults fills in a spec for `service inspect`. It does not change the caller's spec.
func WithDefaults(s swarm.ServiceSpec) swarm.ServiceSpec {
	t := &s.TaskTemplate
	if t.ContainerSpec != nil {
		c := *t.ContainerSpec
		if c.StopGracePeriod == nil {
			c.StopGracePeriod = new(state.DefaultStopGrace)
		}
		c.DNSConfig = cmp.Or(c.DNSConfig, &swarm.DNSConfig{})
		t.ContainerSpec = &c
	}
	t.Resources = cmp.Or(t.Resources, &swarm.ResourceRequirements{})
	t.RestartPolicy = restartDefaults(t.RestartPolicy)
	t.Placement = cmp.Or(t.Placement, &swarm.Placement{})
	if !state.ModeOf(s.Mode).Job() {
		state.FillUpdateConfigs(&s, updateDefaults)
	}
	if s.EndpointSpec == nil {
		s.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionModeVIP}
	}
	return s
}

func restartDefaults(in *swarm.RestartPolicy) *swarm.RestartPolicy {
	r := state.ShownRestartPolicy(cmp.Or(in, &swarm.RestartPolicy{}))
	if r.Delay == nil {
		r.Delay = new(state.DefaultRestartDelay)
	}
	return r
}

func updateDefaults(in *swarm.UpdateConfig) *swarm.UpdateConfig {
	if in == nil {
		in = &swarm.UpdateConfig{Parallelism: 1}
	}
	u := state.ShownUpdateConfig(in)
	u.Monitor = cmp.Or(u.Monitor, state.DefaultMonitor)
	return u
}

// Templating returns the template driver of a secret or config, or nil if d has neither a name nor options.
func Templating(d *swarm.Driver) *swarm.Driver {
	if d != nil && d.Name == "" && len(d.Options) == 0 {
		return nil
	}
	return d
}

// placementDefaults leaves out empty preferences, as Docker does.
func placementDefaults(in *swarm.Placement) *swarm.Placement {
	if in == nil {
		return nil
	}
	p := *in
	p.Preferences = slices.DeleteFunc(slices.Clone(p.Preferences),
		func(pref swarm.PlacementPreference) bool { return pref.Spread == nil })
	return &p
}

// Labels replaces nil by an empty map: Docker never returns null for labels.
func Labels(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
