package worker

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestWhyWait(t *testing.T) {
	type change func(*endedTask, *state.Assignments)
	onTask := func(f func(*endedTask)) change { return func(t *endedTask, _ *state.Assignments) { f(t) } }
	label := func(key, value string) change { return onTask(func(t *endedTask) { t.ServiceLabels[key] = value }) }
	end := func(s swarm.TaskState) change { return onTask(func(t *endedTask) { t.end = s }) }
	policy := func(p swarm.RestartPolicy) change { return onTask(func(t *endedTask) { t.Spec.RestartPolicy = &p }) }
	mounts := func(m mount.Mount) change {
		return onTask(func(t *endedTask) { t.Spec.ContainerSpec.Mounts = append(t.Spec.ContainerSpec.Mounts, m) })
	}
	constraint := func(text string) change {
		return onTask(func(t *endedTask) { t.Spec.Placement = &swarm.Placement{Constraints: []string{text}} })
	}
	node := func(n state.AssignedNode) change {
		return func(_ *endedTask, a *state.Assignments) { a.Nodes[n.ID] = n }
	}
	manager := func(id string) change { return node(state.AssignedNode{ID: id, ControlAddr: id + ":2377"}) }
	set := func(volume string) change {
		return func(_ *endedTask, a *state.Assignments) {
			a.VolumeSets = map[string]state.VolumeSet{"set": {Volumes: []string{volume}}}
		}
	}
	var (
		site   = label(state.LabelWeb, "example.org:80")
		global = onTask(func(t *endedTask) { t.Task.Slot = 0 })
		kept   = onTask(func(t *endedTask) { t.unnamed.kept = true })
		volume = mounts(mount.Mount{Type: mount.TypeVolume, Source: "data"})
		nfs    = mounts(mount.Mount{Type: mount.TypeVolume, Source: "data", VolumeOptions: &mount.VolumeOptions{
			DriverConfig: &mount.Driver{Options: map[string]string{"type": "nfs"}},
		}})
		onFailure  = policy(swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure})
		oneAttempt = policy(swarm.RestartPolicy{MaxAttempts: new(uint64(1))})
		attempted  = onTask(func(t *endedTask) { t.attempts = 1 })
	)
	const starts, replaced, writes = "", "serves no site", "writes to a volume or directory"
	for _, c := range []struct {
		name    string
		changes []change
		want    string
	}{
		{"replica", nil, replaced},
		{"global", []change{global}, starts},
		{"named volume", []change{volume}, starts},
		{"named and kept volumes", []change{volume, kept}, starts},
		{"volume that is given up", []change{volume, label(state.LabelVolumeWait, "5m")}, replaced},
		{"volume on NFS", []change{nfs}, replaced},
		{"kept volume", []change{kept}, replaced},
		{"pinned by ID", []change{constraint("node.id==self")}, starts},
		{"pinned by hostname", []change{constraint("node.hostname == Here")}, starts},
		{"hostname of two nodes",
			[]change{constraint("node.hostname==here"), node(state.AssignedNode{ID: "twin", Hostname: "here"})},
			replaced},
		{"excluded from a node", []change{constraint("node.hostname!=there")}, replaced},
		{"pinned by label", []change{constraint("node.labels.db==here")}, replaced},
		{"one of two managers", []change{manager("self")}, starts},
		{"one of three managers", []change{manager("self"), manager("third")}, replaced},

		{"site", []change{site}, starts},
		{"site that reads a directory",
			[]change{site, mounts(mount.Mount{Type: mount.TypeBind, Source: "/srv", ReadOnly: true})}, starts},
		{"site that writes to a directory",
			[]change{site, mounts(mount.Mount{Type: mount.TypeBind, Source: "/srv"})}, writes},
		{"site on NFS", []change{site, nfs}, writes},
		{"site with a kept volume", []change{site, kept}, writes},
		{"site with a named volume", []change{site, volume}, starts},
		{"anonymous volume", []change{global, onTask(func(t *endedTask) { t.unnamed.anonymous = true })}, "would lose"},

		{"replicated volume", []change{volume, set("data")}, "backed-up or moving"},
		{"replicated volume of a slot",
			[]change{mounts(mount.Mount{Type: mount.TypeVolume, Source: "data{{.Task.Slot}}"}), set("data1")},
			"backed-up or moving"},
		{"replicated volume of another task", []change{volume, set("other")}, starts},
		{"cluster volume", []change{global, onTask(func(t *endedTask) { t.Task.Volumes = []state.VolumeUse{{}} })},
			"cluster volume"},
		{"secret",
			[]change{site, onTask(func(t *endedTask) { t.Spec.ContainerSpec.Secrets = []*swarm.SecretReference{{}} })},
			"needs secrets"},
		{"config",
			[]change{site, onTask(func(t *endedTask) { t.Spec.ContainerSpec.Configs = []*swarm.ConfigReference{{}} })},
			"needs secrets"},

		{"job", []change{global, onTask(func(t *endedTask) { t.Task.DesiredState = swarm.TaskStateComplete })}, "job"},
		{"hook", []change{volume, onTask(func(t *endedTask) { t.Task.Hook = true })}, "hook"},
		{"one-off command",
			[]change{volume, onTask(func(t *endedTask) { t.Task.Hook, t.Task.OneOff = true, true })}, "one-off"},
		{"held by the leader",
			[]change{global, onTask(func(t *endedTask) { t.Task.DesiredState = swarm.TaskStateReady })}, whyHeld},
		{"end that the leader knows",
			[]change{global, onTask(func(t *endedTask) { t.Task.Status.State = swarm.TaskStateFailed })}, whyEnded},

		{"never restarts",
			[]change{global, policy(swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone})}, "policy"},
		{"on failure, after a reboot", []change{global, onFailure}, starts},
		{"on failure, after a failure", []change{global, onFailure, end(swarm.TaskStateFailed)}, starts},
		{"on failure, after success", []change{global, onFailure, end(swarm.TaskStateComplete)}, "policy"},
		{"attempts left", []change{global, oneAttempt, end(swarm.TaskStateFailed)}, starts},
		{"no attempts left", []change{global, oneAttempt, attempted, end(swarm.TaskStateFailed)}, "policy"},
		{"a reboot is no attempt", []change{global, oneAttempt, attempted}, starts},
	} {
		t.Run(c.name, func(t *testing.T) {
			ended := endedTask{end: swarm.TaskStateShutdown,
				Task:          state.Task{NodeID: "self", Slot: 1, DesiredState: swarm.TaskStateRunning},
				Spec:          swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{}},
				ServiceLabels: map[string]string{}}
			a := state.Assignments{Nodes: map[string]state.AssignedNode{
				"self":  {ID: "self", Hostname: "here"},
				"other": {ID: "other", Hostname: "there", ControlAddr: "there:2377"},
			}}
			for _, change := range c.changes {
				change(&ended, &a)
			}
			got := whyWait(ended, a)
			if (got == starts) != (c.want == starts) || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
