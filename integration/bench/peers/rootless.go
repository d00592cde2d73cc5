package peers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
)

// Rootless is a program that connects rootless containers to the network, on the first host.
type Rootless struct {
	// In is the way from the second host to a port published on the first. Out is the way from the container to the
	// second host; it has no address if the program only publishes ports.
	In, Out harness.Way
}

const startLimit = 20 * time.Second

// rootless returns the ways of a program, from the container's namespace and the published port.
func (h *Hosts) rootless(name string, container harness.Space, port int, err error) Rootless {
	return Rootless{
		In:  way(name, h.Two, fmt.Sprintf("%s:%d", AddrOne, port), err),
		Out: way(name, container, at(AddrTwo), err),
	}
}

// opened returns an error while a TCP port of the first host does not accept connections from the second.
func (h *Hosts) opened(ctx context.Context, port int) error {
	return h.Bed.Sh(ctx, h.One, fmt.Sprintf("ss -Hltn 'sport = %d' | grep -q .", port))
}

// Pasta is pasta, passt's mode for namespaces.
func (h *Hosts) Pasta(ctx context.Context) Rootless {
	const port = 8011
	in, err := h.Bed.Space(ctx, "pasta")
	if err == nil {
		err = h.pasta(ctx, in, port)
	}
	return h.rootless(PastaName, in, port, err)
}

func (h *Hosts) pasta(ctx context.Context, in harness.Space, port int) error {
	// Without --no-map-gw, it would map the second host's address, which is the gateway's, to the first host's
	// loopback.
	p, err := h.Bed.Start(h.One, "pasta", "pasta", "--foreground", "--runas", "0", "--config-net", "--ipv4-only",
		"--no-map-gw",
		"--tcp-ports", fmt.Sprintf("%d:9000", port), "--udp-ports", "none", "--tcp-ns", "none", "--udp-ns", "none",
		"--netns", string(in))
	if err != nil {
		return err
	}
	if err := p.Await(ctx, startLimit, func() error { return h.opened(ctx, port) }); err != nil {
		return err
	}
	_, err = h.serve(in, "pasta")
	return err
}

// Slirp is slirp4netns with its own port forwarder.
func (h *Hosts) Slirp(ctx context.Context) Rootless {
	const port = 8012
	in, err := h.Bed.Space(ctx, "slirp")
	if err == nil {
		err = h.slirp(ctx, in, port)
	}
	return h.rootless(SlirpName, in, port, err)
}

func (h *Hosts) slirp(ctx context.Context, in harness.Space, port int) error {
	socket := filepath.Join(h.Bed.Dir, "slirp.sock")
	p, err := h.Bed.Start(h.One, "slirp4netns", "slirp4netns", "--configure", "--mtu=65520", "--disable-host-loopback",
		"--netns-type=path", "--api-socket="+socket, string(in), "tap0")
	if err != nil {
		return err
	}
	type args struct {
		Proto     string `json:"proto"`
		HostAddr  string `json:"host_addr"`
		HostPort  int    `json:"host_port"`
		GuestAddr string `json:"guest_addr"`
		GuestPort int    `json:"guest_port"`
	}
	request, err := json.Marshal(map[string]any{"execute": "add_hostfwd",
		"arguments": args{"tcp", "0.0.0.0", port, "10.0.2.100", 9000}})
	if err != nil {
		return err
	}
	if err := p.Await(ctx, startLimit, func() error { return tellSlirp(socket, request) }); err != nil {
		return err
	}
	_, err = h.serve(in, "slirp")
	return err
}

func tellSlirp(socket string, request []byte) error {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Write(request); err != nil {
		return err
	}
	if err := conn.(*net.UnixConn).CloseWrite(); err != nil {
		return err
	}
	answer := make([]byte, 1024)
	n, err := conn.Read(answer)
	if err == nil && !strings.Contains(string(answer[:n]), `"return"`) {
		err = errors.New(string(answer[:n]))
	}
	return err
}

// Kit is rootlesskit with its builtin port driver, as rootless Docker publishes ports. For outgoing connections it uses
// slirp4netns.
func (h *Hosts) Kit(ctx context.Context) Rootless {
	const port = 8013
	return h.rootless(KitName, "", port, h.kit(ctx, port))
}

func (h *Hosts) kit(ctx context.Context, port int) error {
	// It needs subordinate IDs for its account. In a mount namespace of its own, root gets some.
	ids := filepath.Join(h.Bed.Dir, "subid")
	if err := os.WriteFile(ids, []byte("root:100000:65536\n"), 0o644); err != nil {
		return err
	}
	const script = `mount --bind "$0" /etc/subuid; mount --bind "$0" /etc/subgid
		exec rootlesskit --state-dir "$1" --net=slirp4netns --disable-host-loopback --port-driver=builtin \
			-p "0.0.0.0:$2:9000/tcp" "$3" serve`
	p, err := h.Bed.Start(h.One, "rootlesskit", "unshare", "--mount", "sh", "-ec", script, ids,
		filepath.Join(h.Bed.Dir, "kit"), fmt.Sprint(port), h.Bed.Self)
	if err != nil {
		return err
	}
	return p.Await(ctx, startLimit, func() error { return h.opened(ctx, port) })
}
