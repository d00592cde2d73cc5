package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

func TestSharedWriters(t *testing.T) {
	var nodes []swarm.Node
	for _, name := range []string{"gvisor", "native", "gvisor-landlock", "gvisor-upgraded"} {
		n := node(name, swarm.NodeStateReady, "")
		n.ID, n.Description.Engine.Plugins = name, state.Runtime{Name: name, CanGVisor: true}.Plugins()
		if except, ok := map[string][]string{"gvisor-landlock": nil, "gvisor-upgraded": {"1"}}[name]; ok {
			n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, state.SharedLocks(except)...)
		}
		nodes = append(nodes, n)
	}
	services := []swarm.Service{{ID: "a"}, {ID: "b"}}
	services[0].Spec.Name, services[1].Spec.Name = "a", "b"
	for name, tc := range map[string]struct {
		tasks [2]string // SERVICE NODE SOURCE [ro|label|ended|SUBPATH]
		want  string
	}{
		"one volume":   {[2]string{"a gvisor v", "b gvisor v"}, "a, b can write to volume v at"},
		"two replicas": {[2]string{"a gvisor v", "a gvisor v"}, "tasks of a can write to volume v"},
		"nested directories": {
			[2]string{"a gvisor /srv/db/", "b gvisor /srv"}, "a, b can write to directory /srv/db at",
		},
		"the root":          {[2]string{"a gvisor /", "b gvisor /srv"}, "directory /srv at"},
		"a subpath":         {[2]string{"a gvisor v", "b gvisor v x"}, "volume v/x at"},
		"one by its label":  {[2]string{"a native v label", "b native v"}, "on native"},
		"native":            {[2]string{"a native v", "b native v"}, ""},
		"shared locks":      {[2]string{"a gvisor-landlock v", "b gvisor-landlock v"}, ""},
		"one task of 0.3":   {[2]string{"a gvisor-upgraded v", "b gvisor-upgraded v"}, "on gvisor-upgraded"},
		"two nodes":         {[2]string{"a gvisor v", "b native v"}, ""},
		"one reads":         {[2]string{"a gvisor v", "b gvisor v ro"}, ""},
		"one has ended":     {[2]string{"a gvisor v", "a gvisor v ended"}, ""},
		"similar names":     {[2]string{"a gvisor /srv/db", "b gvisor /srv/db2"}, ""},
		"separate subpaths": {[2]string{"a gvisor v x", "b gvisor v y"}, ""},
		"a volume per slot": {[2]string{"a gvisor v{{.Task.Slot}}", "a gvisor v{{.Task.Slot}}"}, ""},
		"the node's socket": {[2]string{"a gvisor /run/meshswarm", "b gvisor /run/meshswarm/"}, ""},
		"a socket":          {[2]string{"a gvisor /run/docker.sock", "b gvisor /run/docker.sock"}, ""},
	} {
		var tasks []swarm.Task
		for i, text := range tc.tasks {
			f := append(strings.Fields(text), "")
			m := mount.Mount{Type: mount.TypeVolume, Source: f[2], ReadOnly: f[3] == "ro"}
			c := &swarm.ContainerSpec{Mounts: []mount.Mount{m}}
			task := swarm.Task{ID: fmt.Sprint(i), Slot: i + 1, ServiceID: f[0], NodeID: f[1]}
			task.Spec.ContainerSpec, task.Status.State = c, swarm.TaskStateRunning
			switch {
			case f[2][0] == '/':
				c.Mounts[0].Type = mount.TypeBind
			case f[3] == "label":
				c.Labels = map[string]string{state.LabelRuntime: state.GVisor}
			case f[3] == "ended":
				task.Status.State = swarm.TaskStateShutdown
			case len(f[3]) == 1:
				c.Mounts[0].VolumeOptions = &mount.VolumeOptions{Subpath: f[3]}
			}
			tasks = append(tasks, task)
		}
		got := lines(Problems(nodes, services, tasks, ownapi.Stats{}, now))
		if len(got) != min(len(tc.want), 1) || !strings.Contains(strings.Join(got, ""), tc.want) {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}
