package network

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// handLab is a node on which containers are run by hand. Their names are unique in the shared engine.
type handLab struct {
	*lab.Lab
	t *testing.T
}

func unique(name string) string { return fmt.Sprintf("%s-%d", name, os.Getpid()) }

func (h handLab) docker(format string, args ...any) string {
	h.t.Helper()
	return strings.TrimSpace(h.Docker(h.t, 1, strings.Fields(fmt.Sprintf(format, args...))...))
}

func (h handLab) refused(want, format string, args ...any) {
	h.t.Helper()
	command := fmt.Sprintf(format, args...)
	if out, err := h.TryDocker(1, strings.Fields(command)...); err == nil || !strings.Contains(out, want) {
		h.t.Errorf("docker %s: %v, want %q:\n%s", command, err, want, out)
	}
}

// create creates a container, and returns its ID.
func (h handLab) create(name, options string) string {
	h.t.Helper()
	h.t.Cleanup(func() { _, _ = h.TryDocker(1, "rm", "-f", "-v", name) })
	return h.docker("create --stop-timeout 0 --name %s %s %s", name, options, images.Probe)
}

func (h handLab) reaches(from, to string) {
	h.t.Helper()
	lab.Eventually(h.t, 30*time.Second, from+" reaching "+to, func() error {
		if out, err := h.TryDocker(1, "exec", from, "/probe", "tcp", to+":8080"); strings.TrimSpace(out) != "open" {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}

func (h handLab) isIn(id, want string) {
	h.t.Helper()
	const format = "{{.Id}}{{range $n, $_ := .NetworkSettings.Networks}},{{$n}}{{end}}"
	if got := strings.TrimSpace(h.Docker(h.t, 1, "inspect", "-f", format, id)); got != id+want {
		h.t.Errorf("the container and its networks: %s, want %s%s", got, id, want)
	}
}

func TestConnect(t *testing.T) {
	for name, engine := range map[string]string{"engine": lab.EngineHost(t), "built-in": ""} {
		t.Run(name, func(t *testing.T) {
			if engine == "" {
				skiptest.NotInCI(t)
			}
			h := handLab{lab.NewOn(t, engine, 1, 1), t}
			if engine == "" {
				h.LoadArchive(t, lab.EngineHost(t), images.Probe)
			}
			h.On(t, 1, "network", "create", "--attachable", "a")
			h.On(t, 1, "network", "create", "--attachable", "--internal", "b")
			h.docker("start %s", h.create(unique("peer"), "--network a --network-alias in-a"))
			h.docker("start %s", h.create(unique("other"), "--network b --network-alias in-b"))
			bridges := engine != "" && !lab.UsesBuiltin(t, engine)
			h.connectLater(bridges)
			h.connectRunning(bridges)
			h.changeAttached()
			if bridges {
				h.besideLocal()
			}
		})
	}
}

// connectLater does what Terraform does: it creates a container, takes it out of bridge, connects it, and starts it.
func (h handLab) connectLater(bridges bool) {
	t, name := h.t, unique("later")
	var id string
	if bridges {
		id = h.create(name, "-v /kept -p 127.0.0.1::8080")
		h.docker("network disconnect bridge %s", id)
	} else {
		id = h.create(name, "-v /kept --network none")
	}
	volume := h.docker("inspect -f {{range.Mounts}}{{.Name}}{{end}} %s", id)
	h.docker("network connect --alias late a %s", id)
	h.docker("network connect --driver-opt com.docker.network.endpoint.ifname=back b %s", id)
	h.docker("start %s", id)
	h.isIn(id, ",a,b")
	if got := h.docker("ps --no-trunc --filter id=%s --format {{.ID}},{{.Names}},{{.Mounts}}", id); got !=
		id+","+name+","+volume {
		t.Errorf("it is listed as %s, want its ID %s, its name, and the volume %s", got, id, volume)
	}
	h.reaches(id, "in-a")
	h.reaches(id[:12], "in-b")
	h.reaches(unique("peer"), "late")
	if bridges {
		if at := h.docker("port %s 8080", id); !strings.HasPrefix(at, "127.0.0.1:") {
			t.Errorf("its port is at %s", at)
		} else {
			lab.AnswerOf(t, "http://"+at+"/")
		}
		pid := h.docker("inspect -f {{.State.Pid}} %s", id)
		if devices, err := os.ReadFile("/proc/" + pid + "/net/dev"); !strings.Contains(string(devices), " back:") {
			t.Errorf("its devices: %v\n%s", err, devices)
		}
	}

	h.docker("stop %s", id)
	h.docker("network disconnect a %s", id)
	h.refused("is not connected to the network a", "network disconnect a %s", id)
	h.docker("start %s", id)
	h.isIn(id, ",b")
	h.reaches(id, "in-b")
	if out, _ := h.TryDocker(1, "exec", id, "/probe", "tcp", "in-a:8080"); strings.TrimSpace(out) == "open" {
		t.Error("it still reaches the network that it has left")
	}
	h.docker("stop %s", id)
	h.docker("network disconnect b %s", id)
	h.docker("start %s", id)
	h.isIn(id, "")
	h.docker("rm -f %s", id)
	h.docker("volume rm %s", volume)

	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}
	id = h.create(name, "--network none")
	h.docker("cp %s %s:/", file, id)
	h.docker("network connect a %s", id)
	h.docker("start %s", id)
	h.reaches(id, "in-a")
	h.docker("cp %s:/file %s", id, file) // it is still the container that has got the file
}

// devices waits until a container has these devices, besides loopback.
func (h handLab) devices(id string, want ...string) {
	h.t.Helper()
	lab.Eventually(h.t, 30*time.Second, "the container's devices", func() error {
		text, err := os.ReadFile("/proc/" + h.docker("inspect -f {{.State.Pid}} %s", id) + "/net/dev")
		got := regexp.MustCompile(`eth\d+`).FindAllString(string(text), -1)
		slices.Sort(got)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("%v, want %v", got, want)
		}
		return err
	})
}

// connectRunning connects a container that runs in a network namespace of the engine.
func (h handLab) connectRunning(bridges bool) {
	t, name := h.t, unique("tool")
	mode, own := "none", []string{}
	if bridges {
		mode, own = "bridge", []string{"eth0"}
	}
	h.On(t, 1, "service", "create", "--detach", "--name", "web", "--network", "a", images.Probe)
	id := h.create(name, "--network "+mode)
	h.docker("start %s", id)
	resolvConf := func() string {
		text, err := os.ReadFile(h.docker("inspect -f {{.ResolvConfPath}} %s", id))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	started, servers := h.docker("inspect -f {{.State.StartedAt}} %s", id), resolvConf()

	h.refused("in no subnet", "network connect --ip 192.0.2.1 a %s", id)
	h.isIn(id, ","+mode)
	h.docker("network connect --alias wrench a %s", id)
	h.refused("is already attached to network a", "network connect a %s", id)
	h.docker("network connect b %s", id)
	h.isIn(id, ",a,b,"+mode)
	h.reaches(unique("peer"), h.docker("inspect -f {{.NetworkSettings.Networks.a.IPAddress}} %s", id))
	h.reaches(unique("peer"), name)
	h.reaches(unique("peer"), "wrench")
	h.reaches(id, "web")
	h.docker("network disconnect a %s", id)
	h.isIn(id, ",b,"+mode)
	h.reaches(id, "in-b")
	if now := h.docker("inspect -f {{.State.StartedAt}} %s", id); now != started {
		t.Errorf("it was started at %s, and again at %s", started, now)
	}

	h.docker("restart %s", id)
	h.reaches(unique("other"), name)
	if bridges {
		h.OnEngine(t, "restart", id) // as its restart policy would
		h.reaches(id, "in-b")
	}
	h.Control(t, "kill", "node1")
	h.Control(t, "start", "node1")
	h.reaches(id, "in-b")

	h.docker("network disconnect b %s", id)
	h.isIn(id, ","+mode)
	h.devices(id, own...)
	if now := resolvConf(); now != servers {
		t.Errorf("its resolv.conf was\n%s\nand is\n%s", servers, now)
	}
}

// changeAttached moves a running container from the network that it was started in to another, and back.
func (h handLab) changeAttached() {
	name := unique("moved")
	id := h.create(name, "--network a")
	h.docker("start %s", id)
	addr := h.docker("inspect -f {{.NetworkSettings.Networks.a.IPAddress}} %s", id)
	h.docker("network connect b %s", id)
	h.reaches(id, "in-a")
	h.reaches(id, "in-b")
	h.docker("network disconnect a %s", id)
	h.isIn(id, ",b")
	h.devices(id, "eth1")
	h.reaches(unique("other"), name)
	h.docker("network connect --ip %s a %s", addr, id) // the address was given back
	h.reaches(unique("peer"), addr)
	h.docker("restart %s", id)
	h.isIn(id, ",a,b")
	h.reaches(id, "web")
	h.docker("network disconnect a %s", id)
	h.devices(id, "eth0")
	h.reaches(id, "in-b")
}

// besideLocal puts containers into a network of the engine and one of the swarm.
func (h handLab) besideLocal() {
	local := unique("local")
	h.docker("network create %s", local)
	h.t.Cleanup(func() {
		lab.Eventually(h.t, time.Minute, "the removal of the local network", func() error {
			_, err := h.TryDocker(1, "network", "rm", local)
			return err
		})
	})
	plain := h.create(unique("plain"), "--network "+local+" --network-alias plain")
	mixed := h.create(unique("mixed"), "--network "+local+" --network-alias mixed -P --expose 8080")
	h.docker("network connect a %s", mixed)
	h.docker("start %s %s", plain, mixed)
	h.isIn(mixed, ",a,"+local)
	h.reaches(mixed, "in-a")
	h.reaches(mixed, "plain")
	h.reaches(plain, "mixed")
	h.reaches(plain, unique("mixed"))
	h.reaches(unique("peer"), unique("mixed"))
	_, port, _ := strings.Cut(h.docker("port %s 8080", mixed), ":")
	lab.AnswerOf(h.t, "http://127.0.0.1:"+port+"/")
	h.docker("network connect a %s", plain)
	h.docker("network connect b %s", mixed)
	h.reaches(plain, "in-a")
	h.reaches(mixed, "in-b")
	h.docker("network disconnect a %s", mixed)
	h.reaches(plain, "mixed") // the engine's names stay
	h.reaches(mixed, "plain")
	h.refused("stop it", "network disconnect %s %s", local, mixed)

	bridged := h.create(unique("bridged"), "--network b")
	h.docker("network connect bridge %s", bridged)
	h.docker("start %s", bridged)
	h.isIn(bridged, ",b,bridge")
	h.reaches(bridged, "in-b")
}
