package project

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/devices"
)

func TestDevices(t *testing.T) {
	const (
		path, gpu = "a: {image: a, devices: [/dev/dri]}", "a: {image: a, gpus: all}"
		allGPUs   = "nvidia.com/gpu=all"
	)
	for name, c := range map[string]struct {
		deploy
		deployed    bool
		label, says string
	}{
		"one node has it": {deploy: deploy{services: path, has: "/dev/dri", origins: true, today: true},
			label: "/dev/dri", says: "runs only on the nodes that have its devices: node1"},
		"no node has the path": {deploy: deploy{services: path, origins: true, today: true},
			says: "warning: c.yml:2: service a runs without /dev/dri, because no node can give it to a task (node1, " +
				"node2: it lacks that)"},
		"it is unplugged": {deploy: deploy{services: path, origins: true, today: true}, deployed: true,
			label: "/dev/dri", says: "new tasks wait"},
		"older defaults": {deploy: deploy{services: path, has: "/dev/dri", origins: true}, says: "--adopt-defaults"},
		"older nodes":    {deploy: deploy{services: path, has: "/dev/dri"}, says: "0.6 on all nodes"},
		"a deployer": {deploy: deploy{services: path, has: "/dev/dri", origins: true, today: true, deployer: true},
			says: "needs an admin"},
		"a deployer after an admin": {deploy: deploy{services: path, origins: true, today: true, deployer: true},
			deployed: true, label: "/dev/dri"},
		"a GPU needs no default": {deploy: deploy{services: gpu, has: allGPUs, origins: true}, label: allGPUs},
		"no node has the GPU": {deploy: deploy{services: gpu, origins: true, today: true},
			label: allGPUs, says: "error: c.yml:2: service a: no node can give a task " + allGPUs},
		"a silent node may have the GPU": {deploy: deploy{services: gpu, origins: true, today: true, down: true},
			label: allGPUs, says: "node2: it does not answer; node1: it lacks that): new tasks wait"},
	} {
		t.Run(name, func(t *testing.T) {
			var before *compose.Stack
			if c.deployed {
				before, _ = deploy{services: c.services, has: "/dev/dri", origins: true, today: true}.run(t, nil)
			}
			stack, text := c.run(t, before)
			label := stack.Services[0].Spec.Labels[devices.Label]
			isRefused := strings.Contains(text, "error: ")
			if label != c.label || !strings.Contains(text, c.says) || isRefused != strings.Contains(c.says, "error") {
				t.Errorf("the label is %q, want %q and the text %q:\n%s", label, c.label, c.says, text)
			}
		})
	}
}
