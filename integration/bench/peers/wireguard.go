package peers

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
)

// WireGuard is wireguard-go with its own TUN devices on both hosts, and MTU 1420, like ours.
func (h *Hosts) WireGuard(ctx context.Context, program string) harness.Way {
	return way(WGName, h.One, at("198.18.30.2"), h.wireguard(ctx, program))
}

func (h *Hosts) wireguard(ctx context.Context, program string) error {
	var keys [2]*ecdh.PrivateKey
	for i := range keys {
		var err error
		if keys[i], err = ecdh.X25519().GenerateKey(rand.Reader); err != nil {
			return err
		}
	}
	spaces, addrs := []harness.Space{h.One, h.Two}, []string{AddrOne, AddrTwo}
	for i, s := range spaces {
		// The name is also that of the control socket, which all namespaces share.
		dev := fmt.Sprintf("%s%d", strings.ReplaceAll(filepath.Base(h.Bed.Dir), "msb", "w"), i+1)
		p, err := h.Bed.Start(s, "wireguard-go"+fmt.Sprint(i+1), program, "-f", dev)
		if err != nil {
			return err
		}
		set := fmt.Sprintf("set=1\nprivate_key=%x\nlisten_port=51820\npublic_key=%x\nendpoint=%s:51820\n"+
			"allowed_ip=198.18.30.0/24\n\n",
			keys[i].Bytes(), keys[1-i].PublicKey().Bytes(), addrs[1-i])
		err = p.Await(ctx, 20*time.Second, func() error { return uapi("/var/run/wireguard/"+dev+".sock", set) })
		if err != nil {
			return err
		}
		err = h.Bed.Sh(ctx, s, fmt.Sprintf("ip addr add 198.18.30.%d/24 dev %s; ip link set %[2]s mtu 1420 up", i+1,
			dev))
		if err != nil {
			return err
		}
	}
	return nil
}

// uapi sends a request of WireGuard's configuration protocol.
func uapi(socket, request string) error {
	conn, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}
	if _, err := io.WriteString(conn, request); err != nil {
		return err
	}
	answer := make([]byte, 256)
	n, err := conn.Read(answer)
	if err != nil {
		return err
	}
	if got := strings.TrimSpace(string(answer[:n])); got != "errno=0" {
		return fmt.Errorf("wireguard-go answers %q", got)
	}
	return nil
}
