package services

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestDevice: a task gets a device through a link, and a GPU that no node has stops the deploy. integration/runtimes
// has the labs with several nodes, accounts and engines.
//
//test:tags basic
func TestDevice(t *testing.T) {
	l := lab.Shared(t)
	dir := t.TempDir()
	stick, file := filepath.Join(dir, "usb-stick-if00"), filepath.Join(dir, "compose.yaml")
	if err := os.Symlink("/dev/zero", stick); err != nil {
		t.Fatal(err)
	}
	deploy := func(keys string) (string, error) {
		text := "services:\n  app:\n    image: " + images.Tools + "\n    command: [sleep, '600']\n" +
			"    stop_grace_period: 0s\n    deploy: {update_config: {monitor: 1ms}}\n    " + keys + "\n"
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return l.Run("-H", l.Socket(1), "deploy", "--wait", "--resolve-image", "never", "-c", file, "radio")
	}
	out, err := deploy("gpus: [{driver: cdi, device_ids: [example.com/absent=0]}]")
	if want := "compose.yaml:7: service app: no node can give a task"; err == nil || !strings.Contains(out, want) {
		t.Errorf("with a GPU that no node has: %v\n%s", err, out)
	}
	out, err = deploy("devices: ['" + stick + ":/dev/ttyACM0']")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if lab.UsesGVisor(t, l.Engine) {
		if !strings.Contains(out, "gVisor, which has no devices") {
			t.Errorf("no warning of gVisor:\n%s", out)
		}
		return
	}
	if out := l.On(t, 1, "exec", "radio_app", "head", "-c", "3", "/dev/ttyACM0"); out != "\x00\x00\x00" {
		t.Errorf("the task reads %q", out)
	}
}

// TestMissingDevice: `status` and `service explain` report a device that was left out, and one that an update waits
// for. A typo does not take a device away.
func TestMissingDevice(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.Shared(t)
	if lab.UsesGVisor(t, l.Engine) {
		skiptest.Elsewhere(t, "gVisor has no devices")
	}
	dir := t.TempDir()
	stick, file := filepath.Join(dir, "if00"), filepath.Join(dir, "compose.yaml")
	deploy := func(device string) (string, error) {
		text := "services:\n  app:\n    image: " + images.Tools + "\n    command: [sleep, '600']\n" +
			"    stop_grace_period: 0s\n    deploy: {update_config: {monitor: 1ms}}\n    devices: [" + device + "]\n"
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return l.Run("-H", l.Socket(1), "deploy", "--wait", "--resolve-image", "never", "-c", file, "hub")
	}
	says := func(want string, args ...string) {
		t.Helper()
		lab.Eventually(t, time.Minute, want, func() error {
			if out, _ := l.Run(append([]string{"-H", l.Socket(1)}, args...)...); !strings.Contains(out, want) {
				return errors.New(out)
			}
			return nil
		})
	}
	if out, err := deploy(stick); err == nil || !strings.Contains(out, "service app cannot have "+stick) {
		t.Fatalf("without the device: %v\n%s", err, out)
	}

	if err := os.Symlink("/dev/zero", stick); err != nil {
		t.Fatal(err)
	}
	if out, err := deploy(stick); err != nil || strings.Contains(out, "warning") {
		t.Fatalf("with the device: %v\n%s", err, out)
	}
	out, err := deploy(strings.TrimSuffix(stick, "0"))
	if err == nil || !strings.Contains(out, "compose.yaml:7: service app would lose "+stick) {
		t.Errorf("with a typo: %v\n%s", err, out)
	}

	// Another target makes the nodes look for the device again at once.
	if err := os.Remove(stick); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "service", "update", "--detach", "--label-add", "meshswarm.devices="+stick+":/dev/a", "hub_app")
	says("and a new one cannot start", "status")
	says(stick+" does not exist", "service", "explain", "hub_app")

	lab.ExpectProblem(t, health.CodeTasksMissing, "hub_app")
}
