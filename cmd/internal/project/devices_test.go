package project

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state/devices"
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
		"one node has it": {deploy: deploy{services: path, has: "/dev/dri", today: true},
			label: "/dev/dri", says: "runs only on the nodes that have its devices: node1"},
		"no node has the path": {deploy: deploy{services: path, today: true},
			says: "error: c.yml:2: service a cannot have /dev/dri, because no node can give it to a task (node1, " +
				"node2: it lacks that)"},
		"it is unplugged": {deploy: deploy{services: path, today: true}, deployed: true,
			label: "/dev/dri", says: "new tasks wait"},
		"older defaults": {deploy: deploy{services: path, has: "/dev/dri"},
			says: "error: c.yml:2: service a cannot have /dev/dri, because its stack has older defaults"},
		"a deployer": {deploy: deploy{services: path, has: "/dev/dri", today: true, deployer: true},
			says: "error: c.yml:2: service a cannot have /dev/dri, because a device needs an admin"},
		"a deployer after an admin": {deploy: deploy{services: path, today: true, deployer: true},
			deployed: true, label: "/dev/dri"},
		"a GPU needs no default": {deploy: deploy{services: gpu, has: allGPUs}, label: allGPUs},
		"no node has the GPU": {deploy: deploy{services: gpu, today: true},
			label: allGPUs, says: "error: c.yml:2: service a: no node can give a task " + allGPUs},
		"a silent node may have the GPU": {deploy: deploy{services: gpu, today: true, down: true},
			label: allGPUs, says: "node2: it does not answer; node1: it lacks that): new tasks wait"},
	} {
		t.Run(name, func(t *testing.T) {
			var before *compose.Stack
			if c.deployed {
				before, _ = deploy{services: c.services, has: "/dev/dri", today: true}.run(t, nil)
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

// TestDeviceChanges deploys a service with the keys before, if there are any, and then with the keys after.
func TestDeviceChanges(t *testing.T) {
	const (
		stick, typo  = "devices: [/dev/if00]", "devices: [/dev/if0]"
		named, local = "volumes: ['named:/d']", "volumes: ['./data:/d']"
		move         = "is on node2, but /dev/if00 is on node1: run `meshswarm volume move --to node1 "
	)
	for name, c := range map[string]struct {
		deploy
		before, after, label, says string
		leftOut, awaited           int
	}{
		"a node cannot open it": {deploy: deploy{blocked: "/dev/if00"}, after: stick, label: "/dev/if00", awaited: 1,
			says: "warning: c.yml:2: service a: no node can give a task /dev/if00 (node2: it lacks that; node1: join " +
				"the group dialout): new tasks wait"},
		"no node has it": {after: typo, says: "error: c.yml:2: service a cannot have /dev/if0,"},
		"it has never had it": {before: typo, after: typo, leftOut: 1,
			says: "warning: c.yml:2: service a runs without /dev/if0,"},
		"it is corrected": {before: typo, after: stick, label: "/dev/if00"},
		"a typo": {before: stick, after: typo,
			says: "error: c.yml:2: service a would lose /dev/if00, and cannot have /dev/if0 instead"},
		"a deployer's typo": {deploy: deploy{deployer: true}, before: stick, after: typo, says: "error: c.yml:2: "},
		"it becomes malformed": {before: stick, after: "devices: ['/dev/if00:tty']",
			says: "error: c.yml:2: service a would lose /dev/if00"},
		"it is malformed": {after: "devices: [dev/dri, ':/dev/a', '/dev/b:/dev/b:rx']",
			says: `error: c.yml:2: service a cannot have the device "", because the entry is not valid`},
		"a missing one is added":             {before: stick, after: "devices: [/dev/if00, /dev/if0]", says: "error: "},
		"it is removed beside a missing one": {before: "devices: [/dev/if00, /dev/if0]", after: typo, leftOut: 1},
		"a job does not run again for the record": {deploy: deploy{down: true},
			before: "deploy: {mode: replicated-job}", after: typo + ", deploy: {mode: replicated-job}",
			says: "warning: "},
		"a volume is elsewhere": {deploy: deploy{onNode2: "s_named"}, before: named, after: named + ", " + stick,
			says: "error: c.yml:2: service a: its volume s_named " + move + "s_named`, and deploy again"},
		"a path's volume is elsewhere": {deploy: deploy{onNode2: "s_data", blocked: "/dev/if00"}, before: local,
			after: local + ", " + stick, says: "error: c.yml:2: service a: its volume s_data " + move},
		"the device has moved": {deploy: deploy{onNode2: "s_named"}, before: named + ", " + stick,
			after: named + ", " + stick, label: "/dev/if00",
			says: "warning: c.yml:2: service a: its volume s_named " + move},
		"the volume ties nothing": {deploy: deploy{onNode2: "s_named"}, before: named, label: "/dev/if00",
			after: named + ", " + stick + ", deploy: {labels: {meshswarm.volumes.wait: 0s}}"},
	} {
		t.Run(name, func(t *testing.T) {
			var before *compose.Stack
			if c.before != "" {
				first := deploy{services: "a: {image: a, " + c.before + "}", has: "/dev/if00", today: true}
				before, _ = first.run(t, nil)
			}
			c.services, c.has, c.today = "a: {image: a, "+c.after+"}", "/dev/if00", true
			stack, text := c.run(t, before)
			isRefused := strings.Contains(text, "error: ")
			if !strings.Contains(text, c.says) || isRefused != strings.HasPrefix(c.says, "error") {
				t.Fatalf("want %q:\n%s", c.says, text)
			}
			labels := stack.Services[0].Spec.Labels
			leftOut, awaited := devices.Problems(labels)
			isRecorded := len(leftOut) == c.leftOut && len(awaited) == c.awaited
			if !isRefused && (labels[devices.Label] != c.label || !isRecorded) {
				t.Errorf("the labels are %v", labels)
			}
		})
	}
}
