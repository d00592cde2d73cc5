package sched

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// service creates or updates a service, as the API would.
func (s *scenario) service(name string, args []string) {
	spec := serviceSpec(name, s.options("service "+name, args))
	is := s.store.View().ServiceByName(name)
	if is == nil {
		id := "svc-" + name
		if n := len(s.created); slices.Contains(s.created, id) { // an ID is never used again
			id += strconv.Itoa(n)
		}
		s.created = append(s.created, id)
		s.create(id, spec)
		return
	}
	s.updateService(is, spec)
}

func (s *scenario) coming(spec swarm.ServiceSpec) {
	stack := spec.Labels[state.LabelStack]
	d := &state.Deploy{Stack: stack, Number: 1, Run: &state.DeployRun{Phase: state.PhaseRunning}}
	op := state.Op{Action: state.Create}
	if all := s.store.View().Deploys(stack); len(all) > 0 {
		d.Header, d.Services = all[0].Header, slices.Clone(all[0].Services)
		op.Action, op.Expected = state.Update, all[0].Modified
	}
	d.Services = append(d.Services, state.DeployedService{Spec: spec})
	op.Object = d
	s.apply(op)
}

func (w *world) create(id string, spec swarm.ServiceSpec) {
	w.t.Helper()
	c := &state.Service{ID: id, Spec: spec, SpecVersion: 1}
	if c.Mode().Job() {
		c.JobStatus = &swarm.JobStatus{LastExecution: w.clock.Now()}
	}
	c.PlanHooks(nil, false)
	w.apply(
		state.Op{Action: state.Create, Object: c},
		state.Op{Action: state.Create, Object: c.Revision()},
	)
}

func (w *world) updateService(is *state.Service, spec swarm.ServiceSpec) {
	w.t.Helper()
	c := is.Clone()
	c.Spec, c.UpdateStatus = spec, nil
	c.PreviousSpec, _ = is.Before()
	c.PlanHooks(is, false)
	if c.Mode().Job() && !state.Scheduled(&spec) {
		c.JobStatus = &swarm.JobStatus{JobIteration: swarm.Version{Index: c.JobStatus.JobIteration.Index + 1},
			LastExecution: w.clock.Now()}
	}
	w.storeSpec(is, c)
}

// storeSpec stores a service with another spec, and a new revision if the spec changes its tasks.
func (w *world) storeSpec(is, c *state.Service) {
	w.t.Helper()
	ops := []state.Op{{Action: state.Update, Object: c, Expected: is.Modified, SpecChange: true}}
	if v := w.store.View(); state.Probes(c.Spec.Labels) || state.Probes(is.Spec.Labels) {
		revisions := []*state.Revision{is.Revision()}
		for _, t := range v.TasksByService(is.ID) {
			revisions = append(revisions, v.Revision(is.ID, t.SpecVersion))
		}
		c.KeepPorts(is, revisions)
	}
	if !equal(is.Revision(), c.Revision()) {
		c.SpecVersion++
		ops = append(ops, state.Op{Action: state.Create, Object: c.Revision()})
	}
	w.apply(ops...)
}

// prepare reports the held tasks as ready whose predecessors run until then.
func (s *scenario) prepare() {
	s.settle()
	v := s.store.View()
	for _, t := range v.Tasks() {
		p := s.loop.parts
		if t.Status.State == swarm.TaskStateAssigned && p.order.awaitsOutgoing(p.board.service(t.ServiceID), t) {
			s.report(t.ID, swarm.TaskStateReady, "prepared")
		}
	}
	s.settle()
}

// rollback swaps the specs, as the API does on request.
func (s *scenario) rollback(name string) {
	is := s.store.View().ServiceByName(name)
	c := is.Clone()
	at, old := s.clock.Now(), is.Spec
	c.Spec, c.PreviousSpec = *is.PreviousSpec, &old
	c.PlanHooks(is, true)
	c.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateRollbackStarted, StartedAt: &at,
		Message: "manually requested rollback"}
	s.storeSpec(is, c)
}

// rebalance plans and starts a rebalance, as the API does.
func (s *scenario) rebalance(name string) string {
	is := s.store.View().ServiceByName(name)
	moves, err := PlanRebalance(s.store.View(), is.ID, s.clock.Now())
	if err != nil {
		return err.Error() + "\n"
	}
	if len(moves) == 0 {
		return "nothing to move\n"
	}
	c := is.Clone()
	c.Rebalance = &state.Rebalance{Requested: s.clock.Now()}
	var rows []string
	for _, m := range moves {
		c.Rebalance.Tasks = append(c.Rebalance.Tasks, m.TaskID)
		rows = append(rows, fmt.Sprintf("move %s.%d\t%s\tfrom %s", name, m.Slot, m.TaskID, m.From))
	}
	s.apply(state.Op{Action: state.Update, Object: c, Expected: is.Modified})
	return table(rows...)
}

func serviceSpec(name string, o map[string][]string) swarm.ServiceSpec {
	replicas := uint64(number(o, "replicas", 1))
	spec := swarm.ServiceSpec{
		Name: name,
		Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: one(o, "image", "app:1")},
			Placement:     &swarm.Placement{MaxReplicas: uint64(number(o, "per-node", 0))},
			Resources: &swarm.ResourceRequirements{Reservations: &swarm.Resources{
				NanoCPUs: int64(number(o, "cpus", 0) * 1e9), MemoryBytes: int64(number(o, "mem", 0)) << 20,
			}},
			RestartPolicy: &swarm.RestartPolicy{Condition: swarm.RestartPolicyCondition(one(o, "restart", ""))},
		},
		UpdateConfig: &swarm.UpdateConfig{
			Parallelism: uint64(number(o, "parallelism", 1)), Delay: duration(o, "update-delay"),
			FailureAction: one(o, "failure", ""),
			Monitor:       duration(o, "monitor"), MaxFailureRatio: float32(number(o, "ratio", 0)),
			Order: one(o, "order", ""),
		},
	}
	spec.RollbackConfig = &swarm.UpdateConfig{
		Parallelism: uint64(number(o, "rollback-parallelism", 1)), Delay: duration(o, "rollback-delay"),
		FailureAction: one(o, "rollback-failure", ""),
		Monitor:       duration(o, "rollback-monitor"), MaxFailureRatio: float32(number(o, "rollback-ratio", 0)),
		Order: one(o, "rollback-order", ""),
	}
	atOnce, total := uint64(number(o, "concurrent", 1)), uint64(number(o, "total", 1))
	switch one(o, "mode", "") {
	case "global":
		spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
	case "replicated-job":
		spec.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: &atOnce,
			TotalCompletions: &total}}
	case "global-job":
		spec.Mode = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}
	}
	if strings.HasSuffix(one(o, "mode", ""), "job") {
		spec.UpdateConfig, spec.RollbackConfig = nil, nil
		spec.TaskTemplate.RestartPolicy.Condition = swarm.RestartPolicyCondition(one(o, "restart", "on-failure"))
	}
	if d := duration(o, "start-period"); d > 0 {
		spec.TaskTemplate.ContainerSpec.Healthcheck = &container.HealthConfig{StartPeriod: d}
	}
	spec.TaskTemplate.ForceUpdate = uint64(number(o, "force", 0))
	for _, l := range o["label"] {
		k, v, _ := strings.Cut(l, "=")
		if spec.Labels == nil {
			spec.Labels = map[string]string{}
		}
		spec.Labels[k] = strings.ReplaceAll(v, "~", " ")
	}
	if n := int64(number(o, "gpus", 0)); n > 0 {
		spec.TaskTemplate.Resources.Reservations.GenericResources = []swarm.GenericResource{
			{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: "GPU", Value: n}}}
	}
	placementSpec(&spec, o)
	for _, k := range o["prefer"] {
		spec.TaskTemplate.Placement.Preferences = append(spec.TaskTemplate.Placement.Preferences,
			swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: k}})
	}
	p := spec.TaskTemplate.RestartPolicy
	if len(o["delay"]) > 0 {
		d := duration(o, "delay")
		p.Delay = &d
	}
	if len(o["attempts"]) > 0 {
		n := uint64(number(o, "attempts", 0))
		p.MaxAttempts = &n
	}
	if len(o["window"]) > 0 {
		d := duration(o, "window")
		p.Window = &d
	}
	for _, a := range o["arch"] {
		spec.TaskTemplate.Placement.Platforms = append(spec.TaskTemplate.Placement.Platforms,
			swarm.Platform{Architecture: a, OS: "linux"})
	}
	spec.TaskTemplate.Placement.Constraints = slices.Clone(o["constraint"])
	if len(o["grace"]) > 0 {
		d := duration(o, "grace")
		spec.TaskTemplate.ContainerSpec.StopGracePeriod = &d
	}
	spec.TaskTemplate.ContainerSpec.Hostname = one(o, "hostname", "")
	for _, name := range o["sysctl"] {
		spec.TaskTemplate.ContainerSpec.Sysctls = map[string]string{name: "1"}
	}
	for _, v := range o["external"] { // a volume that the stack does not create
		spec.TaskTemplate.ContainerSpec.Mounts = append(spec.TaskTemplate.ContainerSpec.Mounts, mount.Mount{
			Type: mount.TypeVolume, Source: v, Target: "/" + v, VolumeOptions: &mount.VolumeOptions{},
		})
	}
	for _, v := range o["volume"] { // NAME[:ro] or NAME[:DRIVER OPTION=VALUE]
		v, readOnly := strings.CutSuffix(v, ":ro")
		m := mount.Mount{Type: mount.TypeVolume, Source: v, Target: "/" + v, ReadOnly: readOnly}
		if v == "pg" {
			m.Target = "/var/lib/postgresql"
		}
		if stack := spec.Labels[state.LabelStack]; stack != "" {
			m.VolumeOptions = &mount.VolumeOptions{Labels: map[string]string{state.LabelStack: stack}}
		}
		if name, option, ok := strings.Cut(v, ":"); ok {
			k, value, _ := strings.Cut(option, "=")
			m.Source, m.VolumeOptions = name,
				&mount.VolumeOptions{DriverConfig: &mount.Driver{Options: map[string]string{k: value}}}
		}
		spec.TaskTemplate.ContainerSpec.Mounts = append(spec.TaskTemplate.ContainerSpec.Mounts, m)
	}
	for _, v := range o["subpath"] { // a part of a volume
		c := spec.TaskTemplate.ContainerSpec
		c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeVolume, Source: "shared", Target: "/" + v,
			VolumeOptions: &mount.VolumeOptions{Subpath: v}})
	}
	for range o["start-interval"] {
		spec.TaskTemplate.ContainerSpec.Healthcheck = &container.HealthConfig{StartInterval: time.Second}
	}
	for _, v := range o["dir"] { // the volume of a project's directory
		labels := map[string]string{state.LabelStack: spec.Labels[state.LabelStack], state.LabelProjectPath: "./" + v}
		spec.TaskTemplate.ContainerSpec.Mounts = append(spec.TaskTemplate.ContainerSpec.Mounts, mount.Mount{
			Type: mount.TypeVolume, Source: v, Target: "/" + v, VolumeOptions: &mount.VolumeOptions{Labels: labels},
		})
	}
	for _, v := range o["seed"] { // NAME:VERSION, a project's volume that starts with files
		name, version, _ := strings.Cut(v, ":")
		labels := map[string]string{state.LabelProjectPath: "./" + name, state.LabelSeeded: "true"}
		c := spec.TaskTemplate.ContainerSpec
		c.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: name, Target: "/" + name,
			VolumeOptions: &mount.VolumeOptions{Labels: labels}}}
		c.Secrets = []*swarm.SecretReference{{SecretID: version, SecretName: version,
			File: &swarm.SecretReferenceFileTarget{Name: "/" + name, Mode: state.SeedMode}}}
	}
	for _, v := range o["bind"] { // PATH[:ro], which nodes may create
		source, readOnly := strings.CutSuffix(v, ":ro")
		spec.TaskTemplate.ContainerSpec.Mounts = append(spec.TaskTemplate.ContainerSpec.Mounts, mount.Mount{
			Type: mount.TypeBind, Source: source, Target: source, ReadOnly: readOnly,
			BindOptions: &mount.BindOptions{CreateMountpoint: true},
		})
	}
	for _, source := range o["file"] { // a bind mount whose source has to exist
		spec.TaskTemplate.ContainerSpec.Mounts = append(spec.TaskTemplate.ContainerSpec.Mounts, mount.Mount{
			Type: mount.TypeBind, Source: source, Target: source, ReadOnly: true,
		})
	}
	for _, v := range o["mount"] { // a cluster volume: NAME[:ro] or group:NAME[:ro]
		source, readOnly := strings.CutSuffix(v, ":ro")
		spec.TaskTemplate.ContainerSpec.Mounts = append(spec.TaskTemplate.ContainerSpec.Mounts, mount.Mount{
			Type: mount.TypeCluster, Source: source, Target: "/" + source, ReadOnly: readOnly,
		})
	}
	for _, n := range o["network"] {
		n, alias, ok := strings.Cut(n, ":")
		a := swarm.NetworkAttachmentConfig{Target: "net-" + n}
		if state.OwnNetwork(n) {
			a.Target = n
		}
		if ok {
			a.Aliases = []string{alias}
		}
		spec.TaskTemplate.Networks = append(spec.TaskTemplate.Networks, a)
	}
	if len(o["port"]) > 0 || len(o["endpoint"]) > 0 {
		spec.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionMode(one(o, "endpoint", ""))}
	}
	for _, p := range o["port"] { // PUBLISHED:TARGET[/host]
		published, target, _ := strings.Cut(p, ":")
		target, host := strings.CutSuffix(target, "/host")
		c := swarm.PortConfig{Protocol: "tcp"}
		if host {
			c.PublishMode = swarm.PortConfigPublishModeHost
		}
		n, _ := strconv.Atoi(published)
		c.PublishedPort = uint32(n)
		n, _ = strconv.Atoi(target)
		c.TargetPort = uint32(n)
		spec.EndpointSpec.Ports = append(spec.EndpointSpec.Ports, c)
	}
	return spec
}
