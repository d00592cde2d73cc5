package service

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/docker/cli/pkg/kvfile"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/internal/textfile"
	"github.com/meshswarm/meshswarm/state"
)

// nameFinder looks up IDs by name.
type nameFinder interface {
	NetworkInspect(ctx context.Context, name string, o network.InspectOptions) (network.Inspect, error)
	SecretList(ctx context.Context, o swarm.SecretListOptions) ([]swarm.Secret, error)
	ConfigList(ctx context.Context, o swarm.ConfigListOptions) ([]swarm.Config, error)
}

// spec is the ServiceSpec of service create; set reports whether a flag was given. It is the same spec that the docker
// command sends for the same command line.
func (o *serviceOptions) spec(ctx context.Context, finder nameFinder,
	set func(string) bool) (swarm.ServiceSpec, error) {
	env, err := o.environment()
	if err != nil {
		return swarm.ServiceSpec{}, err
	}
	health, err := o.health.config()
	if err != nil {
		return swarm.ServiceSpec{}, err
	}
	mode, err := o.serviceMode()
	if err != nil {
		return swarm.ServiceSpec{}, err
	}
	resources, err := requestedResources(o.resources.GetSlice())
	if err != nil {
		return swarm.ServiceSpec{}, err
	}
	update, rollback := o.update.config(set), o.rollback.config(set)
	isJob := mode.ReplicatedJob != nil || mode.GlobalJob != nil
	if isJob && (update != nil || rollback != nil) {
		return swarm.ServiceSpec{}, errors.New("update and rollback configuration is not supported for jobs")
	}
	networks, err := o.attachments(ctx, finder)
	if err != nil {
		return swarm.ServiceSpec{}, err
	}
	sortAttachments(networks)
	secrets, err := secretReferences(ctx, finder, o.secrets.Value())
	if err != nil {
		return swarm.ServiceSpec{}, err
	}
	configs, err := configReferences(ctx, finder, o.configs.Value())
	if err != nil {
		return swarm.ServiceSpec{}, err
	}
	capAdd, capDrop := opts.EffectiveCapAddCapDrop(o.capAdd.GetSlice(), o.capDrop.GetSlice())
	spec := swarm.ServiceSpec{
		Name: o.name, Labels: opts.ConvertKVStringsToMap(o.labels.GetSlice()),
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{
				Image:           o.image,
				Args:            o.args,
				Command:         o.entrypoint,
				Env:             env,
				Hostname:        o.hostname,
				Labels:          opts.ConvertKVStringsToMap(o.containerLabels.GetSlice()),
				Dir:             o.workdir,
				User:            o.user,
				Groups:          o.groups.GetSlice(),
				StopSignal:      o.stopSignal,
				StopGracePeriod: o.stopGrace.Value(),
				TTY:             o.tty,
				ReadOnly:        o.readOnly,
				Mounts:          o.mounts.Value(),
				Init:            &o.init,
				DNSConfig: &swarm.DNSConfig{
					Nameservers: o.dns.GetSlice(), Search: o.dnsSearch.GetSlice(), Options: o.dnsOption.GetSlice(),
				},
				Secrets:        secrets,
				Configs:        configs,
				Hosts:          hostEntries(o.hosts.GetSlice()),
				Healthcheck:    health,
				Sysctls:        opts.ConvertKVStringsToMap(o.sysctls.GetSlice()),
				CapabilityAdd:  capAdd,
				CapabilityDrop: capDrop,
				Ulimits:        o.ulimits.GetList(),
				OomScoreAdj:    o.oomScoreAdj,
			},
			Networks: networks,
			Resources: &swarm.ResourceRequirements{
				Limits: &swarm.Limit{
					NanoCPUs:    o.limitCPU.Value(),
					MemoryBytes: o.limitMemory.Value(),
					Pids:        o.limitPids,
				},
				Reservations: &swarm.Resources{
					NanoCPUs: o.reserveCPU.Value(), MemoryBytes: o.reserveMemory.Value(), GenericResources: resources,
				},
			},
			RestartPolicy: o.restart.policy(set),
			Placement: &swarm.Placement{
				Constraints: o.constraints.GetSlice(), Preferences: o.prefs, MaxReplicas: o.maxPerNode,
			},
			LogDriver: o.driver(),
		},
		Mode:           mode,
		UpdateConfig:   update,
		RollbackConfig: rollback,
		EndpointSpec: &swarm.EndpointSpec{
			Mode:  swarm.ResolutionMode(strings.ToLower(o.endpointMode)),
			Ports: o.publish.Value(),
		},
	}
	o.publish.addLabels(&spec)
	o.applySchedule(&spec, set)
	if _, err := changeSites(&spec, o.web.GetSlice(), nil); err != nil {
		return spec, err
	}
	err = o.applySecretEnv(ctx, finder, &spec)
	return spec, err
}

// environment merges the variables of --env-file and --env. If a name occurs several times, the last value counts, at
// the last position.
func (o *serviceOptions) environment() ([]string, error) {
	var all []string
	for _, path := range o.envFile.GetSlice() {
		variables, err := readEnvFile(path)
		if err != nil {
			return nil, err
		}
		all = append(all, variables...)
	}
	all = append(all, o.env.GetSlice()...)

	env := make([]string, 0, len(all))
	for _, v := range all {
		env = append(slices.DeleteFunc(env, func(old string) bool { return KeyOf(old) == KeyOf(v) }), v)
	}
	return env, nil
}

// readEnvFile returns the variables in a file as NAME=VALUE. A name alone takes its value from the environment.
func readEnvFile(path string) ([]string, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	var variables []string
	text, err := textfile.Decode(content)
	if err == nil {
		variables, err = kvfile.ParseFromReader(bytes.NewReader(text), os.LookupEnv)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid env file (%s): %w", path, err)
	}
	return variables, nil
}

// KeyOf returns the key of KEY=VALUE.
func KeyOf(kv string) string {
	k, _, _ := strings.Cut(kv, "=")
	return k
}

func (o *serviceOptions) serviceMode() (swarm.ServiceMode, error) {
	job, replicated := o.mode == "replicated-job", o.mode == "replicated"
	switch {
	case !slices.Contains([]string{"replicated", "global", "replicated-job", "global-job"}, o.mode):
		return swarm.ServiceMode{}, fmt.Errorf("unknown mode: %s: write replicated, global, replicated-job "+
			"or global-job", o.mode)
	case o.replicas.Value != nil && !replicated && !job:
		return swarm.ServiceMode{}, errReplicas
	case o.maxPerNode > 0 && !replicated && !job:
		return swarm.ServiceMode{}, errors.New("replicas-max-per-node can only be used with replicated or " +
			"replicated-job mode")
	case o.maxConcurrent.Value != nil && !job:
		return swarm.ServiceMode{}, errMaxConcurrent
	}
	switch o.mode {
	case "global":
		return swarm.ServiceMode{Global: &swarm.GlobalService{}}, nil
	case "global-job":
		return swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}, nil
	case "replicated-job":
		return swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{
			MaxConcurrent: cmp.Or(o.maxConcurrent.Value, o.replicas.Value), TotalCompletions: o.replicas.Value,
		}}, nil
	}
	return swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: o.replicas.Value}}, nil
}

var (
	errReplicas      = errors.New("replicas can only be used with replicated or replicated-job mode")
	errMaxConcurrent = errors.New("max-concurrent can only be used with replicated-job mode")
)

// attachments looks up the networks, in the order of the flags.
func (o *serviceOptions) attachments(ctx context.Context, finder nameFinder) ([]swarm.NetworkAttachmentConfig, error) {
	wanted := o.networks.Value()
	list := make([]swarm.NetworkAttachmentConfig, 0, len(wanted))
	for _, w := range wanted {
		id, err := networkID(ctx, finder, w.Target)
		if err != nil {
			return nil, err
		}
		list = append(list, swarm.NetworkAttachmentConfig{Target: id, Aliases: w.Aliases, DriverOpts: w.DriverOpts})
	}
	return list, nil
}

func sortAttachments(list []swarm.NetworkAttachmentConfig) {
	sort.SliceStable(list, func(i, j int) bool { return list[i].Target < list[j].Target })
}

func networkID(ctx context.Context, finder nameFinder, name string) (string, error) {
	n, err := finder.NetworkInspect(ctx, name, network.InspectOptions{Scope: "swarm"})
	if err != nil {
		return "", fmt.Errorf("network %s: %w", name, err)
	}
	return n.ID, nil
}

func (o *serviceOptions) driver() *swarm.Driver {
	if o.logDriver == "" {
		return nil
	}
	return &swarm.Driver{Name: o.logDriver, Options: opts.ConvertKVStringsToMap(o.logOpts.GetSlice())}
}

// hostEntries turns NAME:IP into the spec's "IP NAME".
func hostEntries(hosts []string) []string {
	list := make([]string, 0, len(hosts))
	for _, h := range hosts {
		if name, ip, ok := strings.Cut(h, ":"); ok {
			list = append(list, ip+" "+name)
		}
	}
	return list
}

func anySet(set func(string) bool, names ...string) bool { return slices.ContainsFunc(names, set) }

var restartFlags = []string{"restart-condition", "restart-delay", "restart-max-attempts", "restart-window"}

// policy is nil if no flag sets it: then the swarm's default applies.
func (r *restartOptions) policy(set func(string) bool) *swarm.RestartPolicy {
	if !anySet(set, restartFlags...) {
		return nil
	}
	policy := defaultRestartPolicy()
	r.apply(policy, set)
	return policy
}

func defaultRestartPolicy() *swarm.RestartPolicy {
	delay, attempts := state.DefaultRestartDelay, uint64(0)
	return &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny, Delay: &delay, MaxAttempts: &attempts}
}

func (r *restartOptions) apply(policy *swarm.RestartPolicy, set func(string) bool) {
	if set("restart-condition") {
		policy.Condition = swarm.RestartPolicyCondition(r.condition)
	}
	if set("restart-delay") {
		policy.Delay = r.delay.Value()
	}
	if set("restart-max-attempts") {
		policy.MaxAttempts = r.maxAttempts.Value
	}
	if set("restart-window") {
		policy.Window = r.window.Value()
	}
}

// config is nil if no flag sets it: then the swarm's default applies.
func (u *updateOptions) config(set func(string) bool) *swarm.UpdateConfig {
	if !anySet(set, u.flagNames()...) {
		return nil
	}
	config := defaultUpdateConfig()
	u.apply(config, set)
	return config
}

func defaultUpdateConfig() *swarm.UpdateConfig {
	return &swarm.UpdateConfig{
		Parallelism: 1, Monitor: state.DefaultMonitor,
		FailureAction: swarm.UpdateFailureActionPause, Order: swarm.UpdateOrderStopFirst,
	}
}

func (u *updateOptions) apply(config *swarm.UpdateConfig, set func(string) bool) {
	if set(u.flag("parallelism")) {
		config.Parallelism = u.parallelism
	}
	if set(u.flag("delay")) {
		config.Delay = u.delay
	}
	if set(u.flag("monitor")) {
		config.Monitor = u.monitor
	}
	if set(u.flag("failure-action")) {
		config.FailureAction = u.failureAction
	}
	if set(u.flag("max-failure-ratio")) {
		config.MaxFailureRatio = float32(u.maxFailureRatio)
	}
	if set(u.flag("order")) {
		config.Order = u.order
	}
}

// config is nil if no flag sets it: then the image's own healthcheck applies.
func (h *healthOptions) config() (*container.HealthConfig, error) {
	config := container.HealthConfig{
		Interval: pointer.Value(h.interval.Value()), Timeout: pointer.Value(h.timeout.Value()),
		Retries:     int(h.retries),
		StartPeriod: pointer.Value(h.startPeriod.Value()), StartInterval: pointer.Value(h.startInterval.Value()),
	}
	hasTimes := config.Interval != 0 || config.Timeout != 0 || config.StartPeriod != 0 || config.StartInterval != 0
	given := h.cmd != "" || h.retries != 0 || hasTimes
	switch {
	case h.none && given:
		return nil, errHealthConflict
	case h.none:
		return &container.HealthConfig{Test: []string{"NONE"}}, nil
	case !given:
		return nil, nil
	}
	if h.cmd != "" {
		config.Test = []string{"CMD-SHELL", h.cmd}
	}
	return &config, nil
}

var errHealthConflict = errors.New("--no-healthcheck conflicts with --health-* options")
