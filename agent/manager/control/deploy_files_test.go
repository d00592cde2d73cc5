package control

import (
	"fmt"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// projectFiles is the world's one volume that started with a checkout's files. Tasks have changed it.
type projectFiles struct {
	mu sync.Mutex
	// version identifies the files in the volume. releases records what each service last started with.
	version  string
	releases map[string]release
	// events says which tasks have started with which files.
	events []string
}

// release is the version of a service's files, and how often the service has been restarted.
type release struct {
	version  string
	restarts uint64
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
func releaseOf(v state.View, t *state.Task) release {
	spec := v.Revision(t.ServiceID, t.SpecVersion).Spec
	if !slices.ContainsFunc(spec.ContainerSpec.Mounts, state.IsSeeded) {
		return release{}
	}
	return release{version: spec.ContainerSpec.Secrets[0].SecretID, restarts: spec.ForceUpdate}
}

// start holds back a task that is about to run until it can have its files, as a node does.
func (f *projectFiles) start(v state.View, t *state.Task, next swarm.TaskStatus) swarm.TaskStatus {
	own := releaseOf(v, t)
	if own.version == "" || t.Status.State != swarm.TaskStateStarting || next.State != swarm.TaskStateRunning {
		return next
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.version != own.version && f.releases[t.ServiceName] != own {
		for _, other := range v.Tasks() {
			version := releaseOf(v, other).version
			if other.Status.State == swarm.TaskStateRunning && version != "" && version != own.version {
				waiting := t.Status
				waiting.PortStatus = state.Observed{AwaitsOldTasks: true}.PortStatus()
				return waiting
			}
		}
		f.version = own.version
	}
	if f.releases == nil {
		f.releases = map[string]release{}
	}
	f.releases[t.ServiceName] = own
	event := fmt.Sprintf("%s of %s starts with %s", t.ServiceName, own.version, f.version)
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
	return append(events, "the files are "+f.version)
}

// reportFiles gives the node the volume's state. After a conflict, the next call tries again.
func (w *world) reportFiles(v state.View) {
	w.files.mu.Lock()
	volume := state.Volume{Name: filesVolume, Seed: w.files.version}
	w.files.mu.Unlock()
	n := v.Node("n1")
	if volume.Seed == "" || slices.ContainsFunc(n.Volumes, volume.Equal) {
		return
	}
	n = n.Clone()
	n.Volumes = []state.Volume{volume}
	_ = w.propose(updateOp(n))
}
