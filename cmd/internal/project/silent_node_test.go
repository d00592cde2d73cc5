package project

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
)

// A deployer may not mount a node's path, so a node that is down must not keep it from deploying a new preview.
func TestDeployerIgnoresSilentNode(t *testing.T) {
	d := deploy{deployer: true, down: true, services: a("'./uploads:/uploads'")}
	stack, text := d.run(t, nil)
	if m := stack.Services[0].Spec.TaskTemplate.ContainerSpec.Mounts[0]; m.Type != mount.TypeVolume {
		t.Errorf("it mounts %+v:\n%s", m, text)
	}
}
