package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"
	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// translate converts the project into a stack.
func (l *load) translate() (*Stack, error) {
	if len(l.project.Services) == 0 {
		return nil, errors.New("the files have no service to deploy: are all in profiles that are not enabled?")
	}
	l.stack.SafeDeploys = l.safeDeploys()
	l.sleep = l.readSleep()
	l.networks()
	l.secretsAndConfigs()
	l.clusterVolumes()
	l.checkDuplicateNames()
	l.validateObjects()
	for _, name := range slices.Sorted(maps.Keys(l.project.Services)) {
		s := l.project.Services[name]
		l.stack.Services = append(l.stack.Services, l.service(name, &s))
	}
	for _, name := range slices.Sorted(maps.Keys(l.project.DisabledServices)) {
		l.stack.Inactive = append(l.stack.Inactive, l.stack.serviceName(name))
	}
	l.addInactiveBases()
	l.stack.Variables = l.findVariables()
	l.stack.Inputs = l.inputs()
	l.adapt()
	for _, s := range l.stack.Services {
		l.validateService(s.Key, s.Spec)
	}
	l.sizeNetworks()
	l.sharedPorts()
	l.dependencies()
	l.markMayFinish()
	if len(l.problems) > 0 {
		return nil, l.withUnset(errors.Join(l.problems...))
	}
	l.collectNotes()
	return l.stack, nil
}

func (l *load) service(name string, s *types.ServiceConfig) Service {
	at := func(keys ...string) []string { return append([]string{"services", name}, keys...) }
	full := l.stack.serviceName(name)
	if i := slices.IndexFunc(l.stack.Services, func(o Service) bool { return o.Spec.Name == full }); i >= 0 {
		l.errorAbout(at(), "it would be called %s, like %s: rename one", full, l.stack.Services[i].Key)
	}
	if !swarmName.MatchString(full) || len(full) > maxServiceName {
		l.errorAbout(at(), "%q is not a valid name for a service: it may have %d letters, digits, - and _, and must "+
			"begin and end with a letter or digit", full, maxServiceName)
	}
	d := cmp.Or(s.Deploy, &types.DeployConfig{})
	out := Service{Key: name, Build: l.build(name, s), At: strings.TrimSuffix(l.sources.position(at()...), ": "),
		Aliases: l.aliases(name, s), Corrections: l.corrections(s)}
	out.PullPolicy = pullPolicy(s)
	if out.Build != nil {
		out.BuildAt = l.sources.position(at("build")...)
	}
	image := s.Image
	if image == "" && out.Build != nil {
		image = out.Build.Tag
	}
	if image == "" {
		l.errorAt(at(), "%s has neither an image nor a build", l.subject(at()))
	} else if _, err := reference.ParseAnyReference(image); err != nil {
		l.errorAbout(at("image"), "image %q: %w", image, err)
	}
	resources, err := resources(s, d)
	if err != nil {
		l.errorAbout(at("deploy", "resources"), "%w", err)
	}
	out.Corrections.Labels = l.swapLabels(name, s, resources)
	mode, err := mode(s, d)
	if err != nil {
		l.errorAbout(at("deploy", "mode"), "%w", err)
	}
	restart, err := l.restartPolicy(name, s.Restart, d.RestartPolicy)
	if err != nil {
		where := at("restart")
		if d.RestartPolicy != nil {
			where = at("deploy", "restart_policy", "condition")
		}
		l.errorAbout(where, "%w", err)
	}
	labels := l.stack.labels(d.Labels)
	addHooks(l, name, s, labels)
	out.Spec = swarm.ServiceSpec{
		Name: full, Labels: labels,
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: l.container(name, image, s),
			LogDriver:     logDriver(s.Logging),
			Resources:     resources,
			RestartPolicy: restart,
			Placement:     l.placement(name, s.Platform, d.Placement),
			Networks:      l.attachments(name, s),
		},
		EndpointSpec: &swarm.EndpointSpec{
			Mode:  swarm.ResolutionMode(strings.ToLower(d.EndpointMode)),
			Ports: l.ports(name, s, labels),
		},
		Mode:           mode,
		UpdateConfig:   updateConfig(d.UpdateConfig),
		RollbackConfig: updateConfig(d.RollbackConfig),
	}
	out.Spec.Labels[LabelImage] = image
	out.SitesAt = addSites(l, name, s, out.Spec.Labels)
	addCopies(l, name, s, out.Spec.Labels)
	out.BacksUpAll = addBackup(l, name, s, out.Spec.Labels)
	l.addEgress(name, out.Spec.Labels)
	l.addFixedAddresses(name, s, out.Spec.Labels)
	l.checkNameServers(name, s)
	l.addDevices(&out, s)
	out.Gaps = l.findGaps(name)
	if nodeNetwork(s) != "" { // other nodes have no route to it
		for i := range out.Spec.EndpointSpec.Ports {
			out.Spec.EndpointSpec.Ports[i].PublishMode = swarm.PortConfigPublishModeHost
		}
	}
	l.addSleep(name, &out.Spec)
	return out
}

func mode(s *types.ServiceConfig, d *types.DeployConfig) (swarm.ServiceMode, error) {
	var replicas *uint64
	for _, n := range []*int{s.Scale, d.Replicas} {
		if n == nil {
			continue
		}
		if *n < 0 {
			return swarm.ServiceMode{}, fmt.Errorf("%d replicas: write a number of 0 or more", *n)
		}
		if wanted := uint64(*n); replicas != nil && *replicas != wanted {
			return swarm.ServiceMode{}, errors.New("scale and deploy.replicas have different values: keep " +
				"deploy.replicas")
		} else {
			replicas = &wanted
		}
	}
	switch d.Mode {
	case "global", "global-job":
		if replicas != nil {
			return swarm.ServiceMode{}, errors.New("replicas can only be used with replicated or replicated-job mode")
		}
		if d.Mode == "global" {
			return swarm.ServiceMode{Global: &swarm.GlobalService{}}, nil
		}
		return swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}, nil
	case "replicated-job":
		return swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{
			MaxConcurrent:    replicas,
			TotalCompletions: replicas,
		}}, nil
	case "replicated", "":
		return swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: replicas}}, nil
	}
	return swarm.ServiceMode{}, fmt.Errorf("unknown mode: %s: write replicated, global, replicated-job "+
		"or global-job", d.Mode)
}

// restartPolicy converts deploy.restart_policy, or if that is missing, restart.
func (l *load) restartPolicy(name, restart string, p *types.RestartPolicy) (*swarm.RestartPolicy, error) {
	if p != nil {
		condition := p.Condition
		if condition == "always" || condition == "unless-stopped" { // the words of restart
			l.noteNoEffect([]string{"services", name, "deploy", "restart_policy", "condition"},
				"restart_policy.condition: %s is called any in a swarm, and treated as that", condition)
			condition = string(swarm.RestartPolicyConditionAny)
		}
		if !slices.Contains([]string{"", "none", "on-failure", "any"}, condition) {
			return nil, fmt.Errorf("restart_policy.condition %q: write none, on-failure or any", condition)
		}
		return &swarm.RestartPolicy{
			Condition: swarm.RestartPolicyCondition(condition), Delay: duration(p.Delay), MaxAttempts: p.MaxAttempts,
			Window: duration(p.Window),
		}, nil
	}
	policy, err := opts.ParseRestartPolicy(restart)
	switch {
	case err != nil:
		return nil, fmt.Errorf("restart: %w", err)
	case restart == "":
		return nil, nil
	case policy.IsNone():
		return &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}, nil
	case policy.IsAlways(), policy.IsUnlessStopped():
		return &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny}, nil
	case policy.IsOnFailure():
		attempts := uint64(policy.MaximumRetryCount)
		return &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure, MaxAttempts: &attempts}, nil
	}
	return nil, fmt.Errorf("unknown restart policy: %s: write no, always, on-failure or unless-stopped", restart)
}

func duration(d *types.Duration) *time.Duration { return (*time.Duration)(d) }

func updateConfig(u *types.UpdateConfig) *swarm.UpdateConfig {
	if u == nil {
		return nil
	}
	parallelism := uint64(1)
	if u.Parallelism != nil {
		parallelism = *u.Parallelism
	}
	return &swarm.UpdateConfig{
		Parallelism: parallelism, Delay: time.Duration(u.Delay), FailureAction: u.FailureAction,
		Monitor: time.Duration(u.Monitor), MaxFailureRatio: u.MaxFailureRatio, Order: u.Order,
	}
}

// resources converts deploy.resources, and the older keys for the same.
func resources(s *types.ServiceConfig, d *types.DeployConfig) (*swarm.ResourceRequirements, error) {
	out := &swarm.ResourceRequirements{}
	limits, reserved := d.Resources.Limits, d.Resources.Reservations
	if s.CPUS != 0 || s.MemLimit != 0 || s.PidsLimit > 0 {
		own := types.Resource{NanoCPUs: types.NanoCPUs(s.CPUS), MemoryBytes: s.MemLimit, Pids: max(0, s.PidsLimit)}
		limits = mergeOlder(limits, own)
		if limits == nil {
			return nil, errors.New("cpus, mem_limit or pids_limit and deploy.resources.limits contradict each other: " +
				"keep deploy.resources.limits")
		}
	}
	if s.MemReservation != 0 {
		reserved = mergeOlder(reserved, types.Resource{MemoryBytes: s.MemReservation})
		if reserved == nil {
			return nil, errors.New("mem_reservation and deploy.resources.reservations contradict each other: keep " +
				"deploy.resources.reservations")
		}
	}
	if limits != nil {
		cpus, err := nanoCPUs(limits.NanoCPUs)
		if err != nil {
			return nil, err
		}
		out.Limits = &swarm.Limit{NanoCPUs: cpus, MemoryBytes: int64(limits.MemoryBytes), Pids: limits.Pids}
	}
	if reserved == nil {
		return out, nil
	}
	cpus, err := nanoCPUs(reserved.NanoCPUs)
	if err != nil {
		return nil, err
	}
	out.Reservations = &swarm.Resources{NanoCPUs: cpus, MemoryBytes: int64(reserved.MemoryBytes)}
	for _, g := range reserved.GenericResources {
		var one swarm.GenericResource
		if r := g.DiscreteResourceSpec; r != nil {
			one.DiscreteResourceSpec = &swarm.DiscreteGenericResource{Kind: r.Kind, Value: r.Value}
		}
		out.Reservations.GenericResources = append(out.Reservations.GenericResources, one)
	}
	return out, nil
}

// mergeOlder fills in the values under deploy from older keys, such as mem_limit. It returns nil if they contradict
// each other.
func mergeOlder(deploy *types.Resource, old types.Resource) *types.Resource {
	if deploy == nil {
		return &old
	}
	out := *deploy
	same := fillField(&out.NanoCPUs, old.NanoCPUs) && fillField(&out.MemoryBytes, old.MemoryBytes) &&
		fillField(&out.Pids, old.Pids)
	if !same {
		return nil
	}
	return &out
}

func fillField[T comparable](to *T, from T) bool {
	var zero T
	if *to == zero {
		*to = from
	}
	return from == zero || *to == from
}

// nanoCPUs returns the number as it was written. compose-go stores it as a float32, whose shortest form is that number.
func nanoCPUs(n types.NanoCPUs) (int64, error) {
	if n == 0 {
		return 0, nil
	}
	return opts.ParseCPUs(strconv.FormatFloat(float64(n), 'f', -1, 32))
}

// spreadable matches the labels over which replicas can be spread. A swarm ignores other preferences.
var spreadable = lazyregexp.New(`(?i)^(node|engine)\.labels\..`)

func (l *load) placement(name, platform string, p types.Placement) *swarm.Placement {
	out := &swarm.Placement{Constraints: p.Constraints, MaxReplicas: p.MaxReplicas}
	for _, c := range p.Constraints {
		if key, value, ok := strings.Cut(c, "="); ok && strings.Trim(value, "= ") == "" {
			l.errorAbout([]string{"services", name, "deploy", "placement", "constraints"},
				"constraint %q has no value: write what %s must be", c, strings.TrimRight(key, "! "))
		}
	}
	for _, pref := range p.Preferences {
		if !spreadable.MatchString(pref.Spread) {
			l.noteAbout([]string{"services", name, "deploy", "placement", "preferences"}, "spread: %s has no effect "+
				"in a swarm: replicas are spread over all nodes anyway (node.labels.NAME and engine.labels.NAME make "+
				"groups of them)", pref.Spread)
		}
		out.Preferences = append(out.Preferences,
			swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: pref.Spread}})
	}
	if platform != "" {
		os, arch, ok := strings.Cut(platform, "/")
		if !ok {
			os, arch = "linux", platform
		}
		arch, _, _ = strings.Cut(arch, "/")
		out.Platforms = []swarm.Platform{{OS: os, Architecture: arch}}
	}
	return out
}

func logDriver(l *types.LoggingConfig) *swarm.Driver {
	if l == nil {
		return nil
	}
	return &swarm.Driver{Name: l.Driver, Options: l.Options}
}
