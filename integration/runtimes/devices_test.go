package runtimes

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/creack/pty"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// standInDev gives a command a /dev of its own, with copies of /dev/null in place of a GPU and a USB device. The
// terminal $2 is its serial stick. Only root and the group $1 may use them. $0 is an empty directory.
const standInDev = `set -e; cd "$0"; mount -t tmpfs -o mode=755 tmpfs "$0"; cd "$0"
	cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/ptmx /dev/fd .
	mkdir -p pts shm dri serial/by-id bus/usb/001; mount --bind /dev/pts pts
	for name in dri/card0 dri/renderD128 bus/usb/001/002 nvidia0 nvidiactl; do
		mknod -m 660 $name c 1 3; chgrp $1 $name
	done
	chgrp $1 $2; chmod 660 $2; ln -s ../../pts/${2##*/} serial/by-id/usb-Texas_Instruments_CC2531-if00
	cd /; mount --rbind "$0" /dev; shift 2; exec "$@"`

// standInSpec is a CDI spec in the form of NVIDIA's. DIR has its library and its hook.
const standInSpec = `cdiVersion: 0.5.0
kind: nvidia.com/gpu
devices:
  - {name: "0", containerEdits: {deviceNodes: [{path: /dev/nvidia0}]}}
  - {name: all, containerEdits: {deviceNodes: [{path: /dev/nvidia0}]}}
containerEdits:
  env: [NVIDIA_VISIBLE_DEVICES=void]
  deviceNodes: [{path: /dev/nvidiactl}]
  mounts:
    - {hostPath: DIR/libcuda.so.550, containerPath: /usr/lib/libcuda.so.550, options: [ro, nosuid, nodev, bind]}
  hooks:
    - {hookName: createContainer, path: /bin/sh, args: [sh, DIR/hook], env: ["PATH=/usr/bin:/bin"]}
    - {hookName: createRuntime, path: /bin/false}
`

// standInHook links the library, as NVIDIA's hooks do. It fails unless the library is mounted already.
const standInHook = `set -e; bundle=$(sed 's/.*"bundle":"\([^"]*\)".*/\1/'); test -f "$bundle/config.json"
	cd "$bundle/rootfs/usr/lib"; test -s libcuda.so.550; ln -s libcuda.so.550 libcuda.so.1`

// deviceStack has the keys for devices that Ollama, Jellyfin, Zigbee2MQTT, Frigate and vLLM use.
const deviceStack = `x-app: &app
  image: IMAGE
  stop_grace_period: 0s
services:
  ollama:
    <<: *app
    command: [write:/dev/nvidia0, write:/dev/nvidiactl, read:/usr/lib/libcuda.so.1, say:end, wait:600]
    read_only: true
    deploy:
      resources:
        reservations:
          devices: [{driver: nvidia, count: 1, capabilities: [gpu]}]
  jellyfin:
    <<: *app
    command: [write:/dev/dri/renderD128, say:end, wait:600]
    user: "1000:1000"
    group_add: [GROUPS]
    devices: ["/dev/dri:/dev/dri"]
    healthcheck: {test: [CMD, /probe, write:/dev/dri/card0], interval: 1s}
  zigbee2mqtt:
    <<: *app
    command: [SWITCH, talk:/dev/ttyACM0, say:end, wait:600]
    devices: ["/dev/serial/by-id/usb-Texas_Instruments_CC2531-if00:/dev/ttyACM0"]
  frigate:
    <<: *app
    command: [write:/dev/bus/usb/001/002, say:end, wait:600]
    devices: ["/dev/bus/usb:/dev/bus/usb"]
    deploy: {mode: global}
  vllm:
    <<: *app
    command: [write:/dev/nvidia0, size:/dev/shm, say:end, wait:600]
    runtime: nvidia
    ipc: host
  mounted:
    <<: *app
    command: [write:/dev/dri/renderD128, say:end, wait:600]
    user: "1000"
    group_add: [GROUPS]
    volumes: ["/dev/dri:/dev/dri"]
    deploy: {placement: {constraints: [node.hostname==gpu]}}
`

func deviceImage(t *testing.T) string {
	t.Helper()
	layer := tarOf(t, file{name: "probe", content: probeProgram(t), mode: 0o755})
	return save(t, image{name: "devices", layers: [][]byte{layer}, config: container.Config{
		Entrypoint: []string{"/probe"}, Env: []string{"NVIDIA_VISIBLE_DEVICES=all"},
	}})
}

// serialStick returns the path of a pseudo-terminal whose other end answers each "ping" with "pong".
func serialStick(t *testing.T) string {
	t.Helper()
	stick, port, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	var answering sync.WaitGroup
	answering.Go(func() {
		for lines := bufio.NewScanner(stick); lines.Scan(); {
			if lines.Text() == "ping" {
				_, _ = stick.WriteString("pong\n")
			}
		}
	})
	t.Cleanup(func() {
		_ = port.Close() // the tasks have ended, so this ends the scanner
		answering.Wait()
		_ = stick.Close()
	})
	return port.Name()
}

// joinWithDevices adds the node "gpu", which alone has the stand-in devices. It returns the directory of its driver.
func joinWithDevices(t *testing.T, manager node, k kind) (driver string) {
	t.Helper()
	create := map[kind]func(testing.TB, *lab.Lab) *lab.SoleNode{
		native: lab.NewSoleNode, emulated: lab.NewAccountNode, ranged: lab.NewRangeNode,
	}[k]
	stick := serialStick(t) // it outlasts the node
	n := create(t, &lab.Lab{Binary: lab.Binary(t)})
	driver, specs := n.MountDir(t), filepath.Join(n.Dir, ".config", "cdi")
	if err := os.MkdirAll(specs, 0o755); err != nil {
		t.Fatal(err)
	}
	put(t, driver, "libcuda.so.550", "driver")
	put(t, driver, "hook", standInHook)
	put(t, specs, "nvidia.yaml", strings.ReplaceAll(standInSpec, "DIR", driver))
	n.Group = team
	n.Under = []string{"unshare", "--mount", "sh", "-c", standInDev, n.MountDir(t), fmt.Sprint(team), stick,
		"env", "XDG_CONFIG_HOME=" + filepath.Dir(specs)}
	n.Up(t, "--runtime", "builtin", "--oci-runtime", "native", "--hostname", "gpu", "--listen-addr", lab.Addr(2),
		"--publish-addr", lab.Addr(2), "--generic-resource", "GPU=nvidia.com/gpu=0",
		"--join", lab.Addr(1)+":2377", "--token", manager.Do(t, "join-token", "-q", "worker"))
	if out, _ := n.RunAsAccount("doctor", "--data-dir", filepath.Join(n.Dir, "d")); !strings.Contains(out,
		"CDI: nvidia.com/gpu=0, nvidia.com/gpu=all") {
		t.Errorf("doctor does not list the GPU:\n%s", out)
	}
	return driver
}

// deploy deploys the text of a Compose file as the stack "s".
func (n node) deploy(t *testing.T, text string, flags ...string) (string, error) {
	t.Helper()
	file := put(t, t.TempDir(), "compose.yaml", strings.ReplaceAll(text, "IMAGE", named("devices")))
	args := append([]string{"-H", n.Host, "deploy", "--resolve-image", "never", "-c", file}, flags...)
	return n.Run(append(args, "s")...)
}

// output waits until the probe of a service has said "end", and returns the lines before that.
func (n node) output(t *testing.T, service string) (lines string) {
	t.Helper()
	lab.Eventually(t, patience, "the output of "+service, func() error {
		out, err := n.Run("-H", n.Host, "service", "logs", "--raw", service)
		if before, _, ended := strings.Cut(out, "\nend\n"); ended {
			lines = strings.ReplaceAll(before, "\n", "; ")
			return nil
		}
		return fmt.Errorf("%s %w\n%s", out, lab.ErrOr(err), n.Do(t, "service", "ps", "--no-trunc", service))
	})
	return lines
}

// TestDevices deploys to two nodes, of which one has the devices.
func TestDevices(t *testing.T) {
	skiptest.NotInCI(t)
	lab.AsRoot(t, "make devices")
	archive := deviceImage(t)
	for _, k := range []kind{ranged, emulated, native} {
		t.Run(string(k), func(t *testing.T) {
			manager := startNode(t, native, 1, archive)
			driver := joinWithDevices(t, manager, k)
			users := strings.NewReplacer("SWITCH", "become:1000", "GROUPS", "")
			if k == native { // as in Docker, users other than root need the device's group
				users = strings.NewReplacer("SWITCH", fmt.Sprint("become:", team), "GROUPS", fmt.Sprintf(`"%d"`, team))
			}
			stack := users.Replace(deviceStack)
			out, err := manager.deploy(t, stack, "--wait", "--wait-timeout", patience.String())
			if err != nil || strings.Contains(out, "warning") {
				t.Fatalf("deploy: %v\n%s", err, out)
			}
			checkDeviceTasks(t, manager)

			// After an update of the driver, the spec is stale.
			if err := os.Remove(filepath.Join(driver, "libcuda.so.550")); err != nil {
				t.Fatal(err)
			}
			out, err = manager.deploy(t, "services: {new: {image: IMAGE, gpus: all}}")
			if want := "libcuda.so.550, which is missing: run `nvidia-ctk"; err == nil || !strings.Contains(out, want) {
				t.Errorf("with a stale spec: %v\n%s", err, out)
			}
		})
	}
}

func checkDeviceTasks(t *testing.T, manager node) {
	t.Helper()
	for service, want := range map[string]string{
		"s_ollama": "written; written; driver", "s_jellyfin": "written", "s_zigbee2mqtt": "pong",
		"s_frigate": "written", "s_mounted": "written", "s_vllm": "written; half of the memory",
	} {
		if got := manager.output(t, service); got != want {
			t.Errorf("%s: %q, want %q", service, got, want)
		}
	}
	nodes := manager.Do(t, "stack", "ps", "--format", "{{.Node}}", "s")
	if nodes != strings.TrimSpace(strings.Repeat("gpu\n", 6)) {
		t.Errorf("the tasks have been on these nodes:\n%s", nodes)
	}
	if got := manager.Do(t, "exec", "--user", "2000:4321", "s_jellyfin", "/probe", "write:/dev/dri/card0"); got !=
		"written" {
		t.Errorf("an exec of another user: %q", got)
	}
	if got := manager.Do(t, "exec", "s_ollama", "/probe", "read:/proc/self/environ"); !strings.Contains(got,
		"NVIDIA_VISIBLE_DEVICES=void") {
		t.Errorf("an exec lacks the spec's variable: %q", got)
	}
	if got := manager.task(t, "--generic-resource GPU=1 {devices} read:/usr/lib/libcuda.so.1"); got != "driver" {
		t.Errorf("a generic resource with a CDI name: %q", got)
	}
}

// TestDevicesOnDocker: Docker gets a directory of devices, and a device through a link. A pseudo-terminal cannot be the
// stick here: Docker under root makes a new file for each device, and a terminal opens only in its own file system.
func TestDevicesOnDocker(t *testing.T) {
	skiptest.NotInCI(t)
	lab.AsRoot(t, "make devices")
	n := startNode(t, docker, 1, deviceImage(t))
	dir := n.MountDir(t)
	const script = `cd "$0"; mkdir dri; mknod dri/renderD128 c 1 3; mknod tty c 1 3; ln -s tty pci-0:1:1.0-port0`
	if out, err := lab.Command("sh", nil, "-ec", script, dir); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	out, err := n.deploy(t, strings.ReplaceAll(`services:
  app:
    image: IMAGE
    command: [write:/dev/dri/renderD128, write:/dev/ttyACM0, owner:/dev/ttyACM0, say:end, wait:600]
    stop_grace_period: 0s
    read_only: true
    devices: ["DIR/dri:/dev/dri", {source: "DIR/pci-0:1:1.0-port0", target: /dev/ttyACM0}]`, "DIR", dir),
		"--detach")
	if err != nil {
		t.Fatalf("deploy: %v\n%s", err, out)
	}
	if got := n.output(t, "s_app"); !strings.HasPrefix(got, "written; written; 0:0") {
		t.Errorf("the task says %q", got)
	}
}
