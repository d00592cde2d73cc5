package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"

	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// Handover is what the node gets from a sandbox. The caller owns the files. They share their open file descriptions
// with the sandbox's own duplicates, and are non-blocking.
type Handover struct {
	Devices []Device
	// DNSUDP and DNSTCP are the sockets that the task reaches at 127.0.0.11:53: a bound UDP socket, a listening TCP
	// socket. In a sandbox without a namespace (PairsArg), they are socket pairs to the task's kernel. The method DNS
	// handles both.
	DNSUDP, DNSTCP *os.File
	// Warnings say what does not work in the namespace.
	Warnings []string
	// Servers are the name servers that Spec.ResolvConf had. Dial reaches them.
	Servers []netip.AddrPort
	// TaskSockets provides sockets in the namespace. It also works after Close.
	TaskSockets tasksocket.Source
	// MaxFiles is the hard limit of open files that the sandbox has got from its engine. It is 0 before version 0.6.
	MaxFiles int64

	dir string
	// dialing has one element for each Dial in progress.
	dialing chan struct{}
}

// maxDials is how many Dials of a Handover run at once. More would fill the backlog of the sandbox's socket, and the
// kernel would then refuse all requests.
const maxDials = 2

// Dial connects to a server as the task would; network is "tcp" or "udp". It also works after Close.
func (h *Handover) Dial(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	select {
	case h.dialing <- struct{}{}:
		defer func() { <-h.dialing }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	return connect(ctx, h.dir, request{Version: protocolVersion, Want: wantConnect, Server: to, UDP: network == "udp"})
}

// Device is one network interface of the task, from the node's side.
type Device struct {
	DeviceSpec
	Kind Kind
	// File is the TUN (KindTUN) or a socket.
	File *os.File
	// MAC is the task's own hardware address (KindPacket only).
	MAC net.HardwareAddr
}

// Close closes all files in the handover. If a file has got another owner, set its field to nil first.
func (h *Handover) Close() error {
	if h == nil {
		return nil
	}
	files := []*os.File{h.DNSUDP, h.DNSTCP}
	for _, d := range h.Devices {
		files = append(files, d.File)
	}
	var errs []error
	for _, f := range files {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// readLimited reads a whole file, up to a size.
func readLimited(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, limit)
	}
	return data, nil
}
