package apiserver

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
)

func TestPodmanContainerHasThePathOfItsNetwork(t *testing.T) {
	e, _, _, c := attachedNodeOn(t, &containerEngine{podman: true})
	const own = "/srv/hosts:/etc/hosts:ro"
	_, err := c.ContainerCreate(t.Context(), &container.Config{Image: "busybox", Hostname: "alpha"},
		&container.HostConfig{NetworkMode: "shop", Binds: []string{own}}, nil, nil, "one")
	if err != nil {
		t.Fatal(err)
	}

	made := e.made.HostConfig
	if !strings.HasPrefix(string(made.NetworkMode), "ns:/d/"+attachedSandbox) || e.made.Hostname != "alpha" {
		t.Errorf("Podman got the network mode %q and the host name %q", made.NetworkMode, e.made.Hostname)
	}
	if want := []string{own, "/d/resolv.conf:/etc/resolv.conf:rw"}; !slices.Equal(made.Binds, want) {
		t.Errorf("Podman got the mounts %q, want %q", made.Binds, want)
	}

	seen, err := c.ContainerInspect(t.Context(), "one")
	if err != nil {
		t.Fatal(err)
	}
	if h := seen.HostConfig; h.NetworkMode != "shop" || !slices.Equal(h.Binds, []string{own}) {
		t.Errorf("inspect shows the network mode %q and the mounts %q", h.NetworkMode, h.Binds)
	}
}

func TestSwappinessOfPodman(t *testing.T) {
	for name, c := range map[string]struct {
		podman             bool
		memory, swappiness int64
		shown              bool
	}{
		"Podman's default":      {podman: true},
		"another value":         {podman: true, swappiness: 60, shown: true},
		"beside a memory limit": {podman: true, memory: 1 << 30, shown: true},
		"Docker":                {shown: true},
	} {
		t.Run(name, func(t *testing.T) {
			e := &containerEngine{podman: c.podman}
			e.made.HostConfig = &container.HostConfig{
				Memory: c.memory, MemorySwappiness: &c.swappiness,
			}
			_, _, _, api := attachedNodeOn(t, e)

			seen, err := api.ContainerInspect(t.Context(), "one")
			if err != nil {
				t.Fatal(err)
			}
			if shown := seen.HostConfig.MemorySwappiness != nil; shown != c.shown {
				t.Errorf("inspect shows a swappiness: %t, want %t", shown, c.shown)
			}
		})
	}
}

func TestPodmanNetworkIsRefusedBesideTheSwarms(t *testing.T) {
	a := state.AttachedContainer{Local: []state.AttachedNetwork{{Name: "backend"}}}
	_, err := (&containerServer{}).joinInPodman(t.Context(), nil, &container.CreateRequest{}, a)
	wantError(t, err, cerrdefs.IsNotImplemented, "network backend")
}

// `docker run` attaches first. Podman then enters the sandbox's namespace, so the start must keep that sandbox.
func TestSandboxBeforeAttach(t *testing.T) {
	for name, want := range map[string][2]int{"podman": {1, 1}, "docker": {0, 1}} {
		e, f, _, c := attachedNodeOn(t, &containerEngine{podman: name == "podman"})
		shopContainer(t, c, false)

		postTo(t, c, "/v1.41/containers/one/attach?stream=1&stdout=1")
		afterAttach := len(f.attached)
		if !e.podman {
			e.pid = 0
		}
		if err := c.ContainerStart(t.Context(), "one", container.StartOptions{}); err != nil {
			t.Fatal(err)
		}

		if got := [2]int{afterAttach, len(f.attached)}; got != want {
			t.Errorf("%s: %v sandboxes after the attach and the start, want %v", name, got, want)
		}
	}
}

func postTo(t *testing.T, c *client.Client, path string) {
	t.Helper()
	resp, err := c.HTTPClient().Post("http://"+client.DummyHost+path, "text/plain", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		t.Fatalf("POST %s: %s", path, resp.Status)
	}
}
