package control

import (
	"fmt"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/raft/state"
)

// projectFiles is the world's one volume that started with a checkout's files. Tasks have changed it.
type projectFiles struct {
	mu   sync.Mutex
	copy seed.Copy
	// events says which tasks have started with which files.
	events []string
}

const filesVolume = "app"

func seedSecrets() (ops []state.Op) {
	for _, name := range []string{"v1", "v2", "v3"} {
		ops = append(ops, state.Op{Action: state.Create, Object: &state.Secret{ID: name, Spec: swarm.SecretSpec{
			Annotations: swarm.Annotations{Name: name}, Data: []byte("files"),
		}}})
	}
	return ops
}

func mountFiles(c *swarm.ContainerSpec, version string) {
	labels := map[string]string{state.LabelProjectPath: ".", state.LabelSeeded: "true"}
	c.Mounts = []mount.Mount{{
		Type: mount.TypeVolume, Source: filesVolume, Target: "/app",
		VolumeOptions: &mount.VolumeOptions{Labels: labels},
	}}
	c.Secrets = []*swarm.SecretReference{{
		SecretID: version, SecretName: version,
		File: &swarm.SecretReferenceFileTarget{Name: "/app", Mode: state.SeedMode},
	}}
}

// releaseOf returns the zero value for a task without the files.
func releaseOf(v state.View, t *state.Task) seed.Release {
	spec := v.Revision(t.ServiceID, t.SpecVersion).Spec
	if !slices.ContainsFunc(spec.ContainerSpec.Mounts, state.IsSeeded) {
		return seed.Release{}
	}
	return seed.Release{Version: spec.ContainerSpec.Secrets[0].SecretID, Restarts: spec.ForceUpdate}
}

// start holds back a task that is about to run until it can have its files, as a node does.
func (f *projectFiles) start(v state.View, t *state.Task, next swarm.TaskStatus) swarm.TaskStatus {
	release := releaseOf(v, t)
	if release.Version == "" || t.Status.State != swarm.TaskStateStarting || next.State != swarm.TaskStateRunning {
		return next
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy.NeedsUpdate(t.ServiceName, release) {
		for _, other := range v.Tasks() {
			version := releaseOf(v, other).Version
			if other.Status.State == swarm.TaskStateRunning && version != "" && version != release.Version {
				waiting := t.Status
				waiting.PortStatus = state.Observed{AwaitsOldTasks: true}.PortStatus()
				return waiting
			}
		}
		f.copy.Version = release.Version
	}
	if f.copy.Releases == nil {
		f.copy.Releases = map[string]seed.Release{}
	}
	f.copy.Releases[t.ServiceName] = release
	event := fmt.Sprintf("%s of %s starts with %s", t.ServiceName, release.Version, f.copy.Version)
	if !slices.Contains(f.events, event) {
		f.events = append(f.events, event)
	}
	return next
}

// takeEvents returns the different events since the last call, sorted, and the version that the files have now.
func (f *projectFiles) takeEvents() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	events := slices.Sorted(slices.Values(f.events))
	f.events = nil
	return append(events, "the files are "+f.copy.Version)
}

// reportFiles gives the node the volume's state. After a conflict, the next call tries again.
func (w *world) reportFiles(v state.View) {
	w.files.mu.Lock()
	volume := state.Volume{Name: filesVolume, Seed: w.files.copy.Version}
	w.files.mu.Unlock()
	n := v.Node("n1")
	if volume.Seed == "" || slices.ContainsFunc(n.Volumes, volume.Equal) {
		return
	}
	n = n.Clone()
	n.Volumes = []state.Volume{volume}
	_ = w.propose(updateOp(n, false))
}
