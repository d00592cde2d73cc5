package peers

import (
	"context"
	"fmt"
	"strings"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
)

// Bridge is the way between two containers in a bridge network of the machine's Docker, as Compose creates it. The
// containers of the image must keep running.
func (h *Hosts) Bridge(ctx context.Context, image string) harness.Way {
	client, server, err := h.bridge(ctx, image)
	return way(BridgeName, client, at(server), err)
}

func (h *Hosts) bridge(ctx context.Context, image string) (client harness.Space, serverAddr string, err error) {
	network, err := h.docker(ctx, "network", "create", h.One.Name())
	if err != nil {
		return "", "", err
	}
	h.undoWithDocker("network", "rm", network)
	if client, _, err = h.container(ctx, network, image); err != nil {
		return "", "", err
	}
	server, serverAddr, err := h.container(ctx, network, image)
	if err != nil {
		return "", "", err
	}
	_, err = h.serve(server, "bridge")
	return client, serverAddr, err
}

// container runs a container until the bed is closed, and returns its namespace and its address.
func (h *Hosts) container(ctx context.Context, network, image string) (harness.Space, string, error) {
	id, err := h.docker(ctx, "run", "--detach", "--network", network, image)
	if err != nil {
		return "", "", err
	}
	h.undoWithDocker("rm", "--force", id)
	const format = "{{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
	found, err := h.docker(ctx, "inspect", "--format", format, id)
	pid, addr, _ := strings.Cut(found, " ")
	return harness.Space(fmt.Sprintf("/proc/%s/ns/net", pid)), addr, err
}

func (h *Hosts) docker(ctx context.Context, args ...string) (string, error) {
	out, err := h.Bed.Output(h.Bed.Command(ctx, "", "docker", args...))
	return strings.TrimSpace(string(out)), err
}

func (h *Hosts) undoWithDocker(args ...string) {
	h.Bed.Defer(func() error {
		_, err := h.docker(context.Background(), args...)
		return err
	})
}
