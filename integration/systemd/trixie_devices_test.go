package systemd

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// standInGPU gives a host a CDI spec in the form of NVIDIA's, with /dev/zero as the GPU, a library and a hook.
const standInGPU = `
touch /dev/nvidia0; mount --bind /dev/zero /dev/nvidia0
mkdir -p /etc/cdi; echo driver >/etc/libcuda.so.550
cat >/etc/cdi/hook <<'END'
set -e; bundle=$(sed -n 's/.*"bundle": *"\([^"]*\)".*/\1/p')
cd "$(tr -d ' \t\n' <"$bundle/config.json" | sed 's/.*"root":{"path":"\([^"]*\)".*/\1/')"
ln -s libcuda.so.550 usr/lib/libcuda.so.1
END
cat >/etc/cdi/nvidia.yaml <<'END'
cdiVersion: 0.5.0
kind: nvidia.com/gpu
devices:
  - {name: "0", containerEdits: {deviceNodes: [{path: /dev/nvidia0}]}}
  - {name: all, containerEdits: {deviceNodes: [{path: /dev/nvidia0}]}}
containerEdits:
  env: [NVIDIA_VISIBLE_DEVICES=void]
  mounts:
    - {hostPath: /etc/libcuda.so.550, containerPath: /usr/lib/libcuda.so.550, options: [ro, nosuid, nodev, bind]}
  hooks:
    - {hookName: createContainer, path: /bin/sh, args: [sh, /etc/cdi/hook], env: ["PATH=/usr/bin:/bin"]}
END
`

// deployOllama deploys a service with Ollama's keys for a GPU.
const deployOllama = `cat >compose.yaml <<'END'
services:
  ollama:
    image: shell:1
    command: [/bin/sleep, "100000"]
    stop_signal: SIGKILL
    deploy:
      update_config: {monitor: 1ms}
      resources:
        reservations:
          devices: [{driver: nvidia, count: 1, capabilities: [gpu]}]
END
meshswarm deploy --wait --wait-timeout 1m --resolve-image never -c compose.yaml ai 2>&1`

// TestTrixieCDI gives a task a stand-in GPU on Docker 26, which has CDI only on request, and on Podman 5.4.
//
//test:tags trixie
func TestTrixieCDI(t *testing.T) {
	skiptest.NotInCI(t)
	for _, engine := range []lab.TrixieEngine{lab.TrixieEngines[0], lab.TrixiePodman} {
		t.Run(engine.Name, func(t *testing.T) {
			server := lab.NewHosts(t, 0).AddTrixieHost(t, "server", 100, engine)
			server.Root(t, standInGPU)
			if engine.Name == "podman" { // its mount namespace is older than the stand-in, and lacks it
				server.Login(t, "systemctl --user stop podman.service; podman system migrate")
			}
			server.Upload(t, lab.Binary(t), ".local/bin/meshswarm")
			server.Upload(t, shellImage(t), "shell.tar")
			server.Login(t, "sudo loginctl enable-linger ada; docker --host "+engine.Socket+" import shell.tar shell:1")
			server.Login(t, "meshswarm up --detach --docker-host "+engine.Socket)
			if engine.Name == "docker" {
				out, err := server.Run(deployOllama)
				if err == nil || !strings.Contains(out, `"features": {"cdi": true}`) {
					t.Errorf("without CDI: %v\n%s", err, out)
				}
				server.Root(t, `echo '{"features": {"cdi": true}}' >/etc/docker/daemon.json; systemctl restart docker`)
			}
			server.Login(t, deployOllama)
			got := server.Login(t, "meshswarm exec ai_ollama /bin/sh -c "+
				`'stat -c %t:%T /dev/nvidia0; cat /usr/lib/libcuda.so.1; grep -ao =void /proc/1/environ </dev/nvidia0'`)
			if want := "1:5 driver =void"; strings.Join(strings.Fields(got), " ") != want {
				t.Errorf("the task finds %q, want %q", got, want)
			}
		})
	}
}
