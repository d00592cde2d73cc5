package control

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

// stackView returns what a deploy sees of a stack.
func (b *Backend) stackView(v state.View, stack string) *deploy.Swarm {
	sw := &deploy.Swarm{Now: b.Now(), Services: map[string]*deploy.Service{}, Stopping: map[string]bool{}}
	sw.Sites = func() siteguard.Swarm { return siteguard.Of(v) }
	sw.CheckCopies = validate.Copies
	tasks := newTaskView(v)
	usage := state.NewUsage(v)
	for _, s := range v.ServicesByStack(stack) {
		switch {
		case s.Spec.Labels[state.LabelTemporary] != "":
		case visibleService(s):
			shown := tasks.deployService(s)
			replicas := usage.Replicas(s)
			for _, r := range replicas {
				shown.Kept = append(shown.Kept, r.Kept...)
			}
			shown.MergesFiles, shown.LacksFiles = seededFiles(s, replicas)
			sw.Services[s.Spec.Name] = shown
		case slices.ContainsFunc(v.TasksByService(s.ID), func(t *state.Task) bool { return mayRun(v, t) }):
			sw.Stopping[s.Spec.Name] = true
		}
	}
	return sw
}

// seededFiles inspects the volumes that start with a project's files, on the node of the replica with the newest task.
// merges is set if such a volume may have been changed, so that new files are merged into it, and lacks if it also has
// another version of the files than the spec.
func seededFiles(s *state.Service, replicas []*state.Replica) (merges, lacks bool) {
	if len(replicas) == 0 || replicas[0].Node == nil {
		return false, false
	}

	newest := replicas[0]
	for _, r := range replicas {
		if r.Task != nil && r.Task.CreatedAt.After(newest.Task.CreatedAt) {
			newest = r
		}
	}

	c := s.Spec.TaskTemplate.ContainerSpec
	for _, m := range c.Mounts {
		files, volume := state.SeedOf(c, m), newest.Node.Volume(m.Source)
		if files != nil && volume != nil && !volume.Unchanged {
			merges = true
			if volume.Seed != "" && volume.Seed != files.SecretID {
				lacks = true
			}
		}
	}
	return merges, lacks
}

// mayRun reports whether a task has not ended, and is on a node that can report its end.
func mayRun(v state.View, t *state.Task) bool {
	return !state.Terminal(t.Status.State) && t.NodeID != "" && !isDown(v.Node(t.NodeID))
}

func isDown(n *state.Node) bool { return n == nil || n.Status.State == swarm.NodeStateDown }

// deployService converts a service with its tasks.
func (v *taskView) deployService(s *state.Service) *deploy.Service {
	out := &deploy.Service{
		Service: toService(s), Deploy: s.Deploy, RollbackCause: s.RollbackCause, Stopped: !s.Stopped.IsZero(),
		Reasons: s.Reasons, Login: s.RegistryAuth, PreviousLogin: s.PreviousRegistryAuth,
	}
	out.UpdateStatus = shownUpdate(v.View, s)
	for _, domain := range v.CertificateDomains(s) {
		out.NoCertificate = cmp.Or(out.NoCertificate, cert.WhyNoneForTasks(v.View, domain, time.Now()))
	}
	name := func(id string) string { return v.network(id).Spec.Name }
	out.Spec = deploy.NameNetworks(out.Spec, name)
	if out.PreviousSpec != nil {
		out.PreviousSpec = new(deploy.NameNetworks(*out.PreviousSpec, name))
	}
	for _, t := range v.TasksByService(s.ID) {
		task := deploy.Task{Task: v.task(t), UpToDate: v.upToDate(s, t), Since: t.AppliedAt, Crashes: int(t.Crashes)}
		task.Served = t.Served
		task.Ran = !t.RunningAt.IsZero()
		if t.Status.State == swarm.TaskStateRunning {
			task.Since = t.RunningAt
		} else if !t.RunningAt.IsZero() {
			task.Lasted = t.AppliedAt.Sub(t.RunningAt)
		}
		if n := v.Node(t.NodeID); t.NodeID != "" {
			task.NodeDown = isDown(n)
			if n != nil {
				task.Node = n.Name()
			}
		}
		out.Tasks = append(out.Tasks, task)
	}
	return out
}
