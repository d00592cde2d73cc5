package stack

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestChangesOfDeploys(t *testing.T) {
	service := func(name, image, files string, env ...string) state.DeployedService {
		c := &swarm.ContainerSpec{Image: image, Env: env}
		if files != "" {
			labels := map[string]string{state.LabelProjectPath: "./html"}
			c.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "html", Target: "/html",
				VolumeOptions: &mount.VolumeOptions{Labels: labels}}}
			c.Secrets = []*swarm.SecretReference{{SecretName: files,
				File: &swarm.SecretReferenceFileTarget{Name: "/html", Mode: state.SeedMode}}}
		}
		var s state.DeployedService
		s.Spec.Name, s.Spec.TaskTemplate.ContainerSpec = "shop_"+name, c
		s.Spec.Labels = map[string]string{"com.docker.stack.image": image}
		return s
	}
	db := service("db", "postgres:17", "")
	var history []state.Deploy
	for _, c := range []struct {
		services        []state.DeployedService
		run             *state.DeployRun
		changes, images string
	}{
		{[]state.DeployedService{db, service("web", "app:1", "a")}, nil, "db (new), web (new)", "app:1 postgres:17"},
		{[]state.DeployedService{db, service("web", "app:1", "b")}, nil, "web (./html)", "app:1 postgres:17"},
		{[]state.DeployedService{db, service("web", "app:2", "c", "A=secret")},
			&state.DeployRun{Previous: 2, Undone: true}, "web (image, ./html, settings)", "app:2 postgres:17"},
		// The deploy before was undone, so the image is new again.
		{[]state.DeployedService{db, service("web", "app:2", "b")}, nil, "web (image)", "app:2 postgres:17"},
		{[]state.DeployedService{service("db", "postgres:18", ""), service("web", "app:2", "b")}, nil, "db (image)",
			"postgres:18 app:2"},
		{[]state.DeployedService{service("web", "app:2", "b")}, nil, "db (removed)", "app:2"},
	} {
		d := state.Deploy{Stack: "shop", Number: len(history) + 1, Services: c.services, Run: c.run}
		changes, images := new(stackState).changesOf(history, d)
		if strings.Join(changes, ", ") != c.changes || strings.Join(images, " ") != c.images {
			t.Errorf("deploy %d: %q, %q", d.Number, changes, images)
		}
		history = append(history, d)
	}
	// The oldest entry of a long history has nothing to compare with.
	oldest := history[1]
	oldest.Run = &state.DeployRun{Previous: 1, Changes: []state.ServiceChange{{Name: "shop_web"}}}
	if changes, _ := new(stackState).changesOf(nil, oldest); strings.Join(changes, ", ") != "web (changed)" {
		t.Errorf("the oldest deploy: %q", changes)
	}
}
