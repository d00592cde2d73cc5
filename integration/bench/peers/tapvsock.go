package peers

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
)

// TapVsock is gvisor-tap-vsock: gvproxy on the host, and its forwarder with a TAP in the container. proxy and forwarder
// are the paths of these programs.
func (h *Hosts) TapVsock(ctx context.Context, proxy, forwarder string) Rootless {
	const port = 8014
	in, err := h.Bed.Space(ctx, "tap")
	if err == nil {
		err = h.tapVsock(ctx, in, proxy, forwarder, port)
	}
	return h.rootless(TapName, in, port, err)
}

// tapMTU is the forwarder's default.
const tapMTU = 4000

func (h *Hosts) tapVsock(ctx context.Context, in harness.Space, proxy, forwarder string, port int) error {
	socket := filepath.Join(h.Bed.Dir, "tap.sock")
	api := filepath.Join(h.Bed.Dir, "tapapi.sock")
	p, err := h.Bed.Start(h.One, "gvproxy", proxy, "-listen", "unix://"+socket, "-services", "unix://"+api,
		"-mtu", fmt.Sprint(tapMTU), "-ssh-port", "-1")
	if err != nil {
		return err
	}
	expose := fmt.Sprintf(`{"local":"0.0.0.0:%d","remote":"192.168.127.3:9000","protocol":"tcp"}`, port)
	err = p.Await(ctx, startLimit, func() error { return post(ctx, api, "/services/forwarder/expose", expose) })
	if err != nil {
		return err
	}
	if err := h.Bed.Sh(ctx, in,
		fmt.Sprintf(`ip tuntap add mode tap tap0; ip link set tap0 address 5a:94:ef:e4:0c:ee mtu %d up
		ip addr add 192.168.127.3/24 dev tap0; ip route add default via 192.168.127.1`, tapMTU)); err != nil {
		return err
	}
	_, err = h.Bed.Start(in, "gvforwarder", forwarder, "-preexisting", "-url", "unix://"+socket,
		"-mtu", fmt.Sprint(tapMTU))
	if err != nil {
		return err
	}
	_, err = h.serve(in, "tap")
	return err
}

// post sends a request to a server at a unix socket.
func post(ctx context.Context, socket, path, body string) error {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://proxy"+path, bytes.NewBufferString(body))
	if err != nil {
		return err
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1024)) // the reason, as far as it can be read
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return nil
}
