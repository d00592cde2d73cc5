package service

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
)

func withMounts(mounts ...mount.Mount) swarm.ServiceSpec {
	return swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: mounts}}}
}

func TestLimitDirectoryCreation(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	bind := func(source string, o mount.BindOptions) mount.Mount {
		m := mount.Mount{Type: mount.TypeBind, Source: filepath.Join(dir, source), Target: "/" + source}
		if o != (mount.BindOptions{}) {
			m.BindOptions = &o
		}
		return m
	}
	made, shared := mount.BindOptions{CreateMountpoint: true}, mount.BindOptions{Propagation: mount.PropagationRShared}
	both := mount.BindOptions{CreateMountpoint: true, Propagation: mount.PropagationRShared}
	got := withMounts(bind("new", made), bind("nginx.conf", made), bind("", both), bind("docker.sock", made),
		bind("strict", shared))
	LimitDirectoryCreation(&got)
	want := withMounts(bind("new", made), bind("nginx.conf", mount.BindOptions{}), bind("", shared),
		bind("docker.sock", mount.BindOptions{}), bind("strict", shared))
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("mounts (-want +got):\n%s", d)
	}
}
