package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/fdpass"
)

// ErrSetup is wrapped by errors of RequestHandover if the sandbox has reported that its setup failed.
var ErrSetup = errors.New("sandbox setup")

// RequestHandover gets the descriptors from the sandbox whose shared directory is dir. While the sandbox is still
// setting up, it waits, until ctx ends. It may be called again at any time, also by another process, and returns new
// duplicates each time.
func RequestHandover(ctx context.Context, dir string) (*Handover, error) {
	return whenReady(ctx, dir, requestHandover)
}

// whenReady repeats a request while the sandbox is setting up.
func whenReady[T any](ctx context.Context, dir string, request func(context.Context, string) (*T, error)) (*T, error) {
	wait := time.Millisecond
	for {
		h, err := request(ctx, dir)
		if err == nil || !notReady(err) {
			return h, err
		}
		if text, rerr := readLimited(filepath.Join(dir, ErrorFile), 4096); rerr == nil && len(text) > 0 {
			return nil, fmt.Errorf("%w: %s", ErrSetup, text)
		}
		if end := ctxtime.Sleep(ctx, wait); end != nil {
			return nil, fmt.Errorf("wait for the sandbox (%w): %w", end, err)
		}
		wait = min(wait+wait/8, 100*time.Millisecond)
	}
}

// Sockets lists the task's TCP connections that have completed the handshake.
func Sockets(ctx context.Context, dir string) ([]Socket, error) {
	c, err := dial(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := writeRequest(c, wantSockets); err != nil {
		return nil, err
	}
	var out []Socket
	buf := make([]byte, maxReply+1)
	for {
		n, _, err := fdpass.Read(c, buf, 0)
		if err != nil {
			return nil, fmt.Errorf("read sockets from the sandbox: %w", err)
		}
		r, err := parseReply(buf[:n])
		if err != nil {
			return nil, err
		}
		out = append(out, r.Sockets...)
		if len(out) > maxSockets {
			return nil, fmt.Errorf("%w: more than %d sockets", errProtocol, maxSockets)
		}
		if !r.More {
			return out, nil
		}
	}
}

// ReadTraffic returns the state of the task's connections. Some kernels do not support it.
func ReadTraffic(ctx context.Context, dir string) (Traffic, error) {
	r, err := ask(ctx, dir, request{Version: protocolVersion, Want: wantTraffic})
	if err != nil {
		return Traffic{}, err
	}
	if r.Traffic == nil {
		return Traffic{}, fmt.Errorf("%w: no traffic in the reply", errProtocol)
	}
	return *r.Traffic, nil
}

// Listeners returns where the task listens for TCP, from its socket table.
func Listeners(ctx context.Context, dir string) ([]netip.AddrPort, error) {
	r, err := ask(ctx, dir, request{Version: protocolVersion, Want: wantListeners})
	return r.Listeners, err
}

// RemoveDevice makes a sandbox with Spec.Changes close its device in a network, if it has one. The device is gone when
// the node has closed it, too.
func RemoveDevice(ctx context.Context, dir, networkID string) error {
	_, err := ask(ctx, dir, request{Version: protocolVersion, Want: wantRemove, Network: networkID})
	return err
}

// ask sends a request whose reply is one packet without descriptors.
func ask(ctx context.Context, dir string, q request) (reply, error) {
	c, err := dial(ctx, dir)
	if err != nil {
		return reply{}, err
	}
	defer c.Close()
	if err := write(c, q); err != nil {
		return reply{}, err
	}
	buf := make([]byte, maxReply+1)
	n, _, err := fdpass.Read(c, buf, 0)
	if err != nil {
		return reply{}, fmt.Errorf("read from the sandbox: %w", err)
	}
	return parseReply(buf[:n])
}

// notReady reports whether the error is that of a socket that does not exist, or does not listen, yet.
func notReady(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED)
}

func requestHandover(ctx context.Context, dir string) (*Handover, error) {
	c, err := dial(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return receiveFiles(c, dir, wantHandover)
}

// receiveFiles sends a request, wantHandover or wantEnds, and receives the descriptors of the DNS sockets and all
// devices.
func receiveFiles(c *net.UnixConn, dir, want string) (*Handover, error) {
	if err := writeRequest(c, want); err != nil {
		return nil, err
	}
	buf := make([]byte, maxReply+1)
	n, fds, err := fdpass.Read(c, buf, maxFiles)
	if err != nil {
		return nil, fmt.Errorf("read from the sandbox: %w", err)
	}
	h, err := newHandover(buf[:n], fds)
	if err != nil {
		fdpass.Close(fds...)
		return nil, err
	}
	h.dir = dir
	h.dialing = make(chan struct{}, maxDials)
	h.TaskSockets = taskSocketSource(h.TaskSockets.Support, fds[1], dir)
	return h, nil
}

// dial connects through the directory's descriptor, because the path of a unix socket is limited to 107 bytes.
func dial(ctx context.Context, dir string) (*net.UnixConn, error) {
	dirFD, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open the sandbox's directory: %w", &os.PathError{Op: "open", Path: dir, Err: err})
	}
	defer unix.Close(dirFD)
	var d net.Dialer
	c, err := d.DialContext(ctx, "unixpacket", "/proc/self/fd/"+strconv.Itoa(dirFD)+"/"+SocketFile)
	if err != nil {
		return nil, fmt.Errorf("dial sandbox: %w", err)
	}
	deadline := time.Now().Add(clientTimeout * time.Second)
	if at, ok := ctx.Deadline(); ok && at.Before(deadline) {
		deadline = at
	}
	if err := c.SetDeadline(deadline); err != nil {
		c.Close()
		return nil, fmt.Errorf("dial sandbox: %w", err)
	}
	return c.(*net.UnixConn), nil
}

func writeRequest(c *net.UnixConn, want string) error {
	return write(c, request{Version: protocolVersion, Want: want})
}

func write(c *net.UnixConn, q request) error {
	data, err := json.Marshal(q)
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	if _, err := c.Write(data); err != nil {
		return fmt.Errorf("ask the sandbox: %w", err)
	}
	return nil
}

// newHandover checks the reply against the descriptors, and wraps them. After an error, the caller still owns them.
func newHandover(data []byte, fds []int) (*Handover, error) {
	r, err := parseReply(data)
	if err != nil {
		return nil, err
	}
	devices, err := r.devices(len(fds))
	if err != nil {
		return nil, err
	}
	for i, fd := range fds {
		want := uint32(unix.S_IFSOCK)
		if i >= 2 && devices[i-2].Kind == KindTUN {
			want = unix.S_IFCHR
		}
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil || st.Mode&unix.S_IFMT != want {
			return nil, fmt.Errorf("%w: descriptor %d is of the wrong type", errProtocol, i)
		}
	}
	h := &Handover{Devices: devices, Warnings: r.Warnings, Servers: r.Servers, MaxFiles: r.MaxFiles}
	h.TaskSockets.Support = r.TaskSockets
	h.DNSUDP = os.NewFile(uintptr(fds[0]), "dns-udp")
	h.DNSTCP = os.NewFile(uintptr(fds[1]), "dns-tcp")
	for i := range h.Devices {
		h.Devices[i].File = os.NewFile(uintptr(fds[dnsFiles+i]), h.Devices[i].Name)
	}
	return h, nil
}
