package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/devices"
)

func TestDevices(t *testing.T) {
	reserve := func(request string) string {
		return "deploy: {resources: {reservations: {devices: [{capabilities: [gpu], " + request + "}]}}}"
	}
	for _, c := range []struct{ keys, want, note string }{
		{keys: `devices: ["/dev/dri:/dev/dri", "/dev/a:/dev/b", "/dev/c:rw"]`,
			want: "/dev/dri,/dev/a:/dev/b,/dev/c:/dev/c:rw"},
		{keys: `devices: ["/dev/a:/dev/a:r"]`, want: "/dev/a:/dev/a:r", note: "keep the containers from writing"},
		{keys: `devices: ["nvidia.com/gpu=0:1"]`, want: "nvidia.com/gpu=0:1"},
		{keys: `devices: [dri]`, note: `run without the device "dri"`},
		{keys: `devices: [/dev/a], labels: {meshswarm.runtime: gvisor}`, note: "no effect in gVisor"},
		{keys: `devices: [/dev/a], deploy: {labels: {meshswarm.devices: /dev/b}}`, want: "/dev/b,/dev/a"},
		{keys: `device_cgroup_rules: ["c 189:* rmw"]`, note: "only what is listed under devices"},
		{keys: `gpus: all`, want: "nvidia.com/gpu=all"},
		{keys: `gpus: [{driver: amd}]`, want: "amd.com/gpu=all"},
		{keys: reserve("driver: nvidia"), want: "nvidia.com/gpu=all"},
		{keys: reserve("count: 0")},
		{keys: reserve("count: 2"), want: "nvidia.com/gpu*2"},
		{keys: reserve(`device_ids: ["0", GPU-1a]`), want: "nvidia.com/gpu=0,nvidia.com/gpu=GPU-1a"},
		{keys: reserve("driver: cdi, device_ids: [intel.com/gpu=card0]"), want: "intel.com/gpu=card0"},
		{keys: "runtime: nvidia", want: "nvidia.com/gpu=all"},
		{keys: "runtime: nvidia, " + reserve("count: 1"), want: "nvidia.com/gpu*1"},
		{keys: `runtime: nvidia, environment: {NVIDIA_VISIBLE_DEVICES: "1,2"}`,
			want: "nvidia.com/gpu=1,nvidia.com/gpu=2"},
		{keys: "runtime: nvidia, environment: {NVIDIA_VISIBLE_DEVICES: none}"},
	} {
		file := filepath.Join(t.TempDir(), "compose.yaml")
		if err := os.WriteFile(file, []byte("services: {a: {image: a, "+c.keys+"}}"), 0o644); err != nil {
			t.Fatal(err)
		}
		stack, err := Load(t.Context(), Source{Files: []string{file}, Stack: "s"})
		if err != nil {
			t.Errorf("%s: %v", c.keys, err)
			continue
		}
		got, notes := stack.Services[0].Spec.Labels[devices.Label], strings.Join(stack.Notes, "\n")
		if got != c.want || !strings.Contains(notes, c.note) || (c.note == "" && notes != "") {
			t.Errorf("%s: %q with the notes %q; want %q and %q", c.keys, got, notes, c.want, c.note)
		}
	}
}
