package sandbox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/fdpass"
)

const clientTimeout = 5 // seconds for a client's request

// serverState is what a sandbox holds. It passes from the first stage to the second, and from one Server to the next.
type serverState struct {
	Listener int
	// Owner is the user ID of the shared directory's owner, the node, in this user namespace.
	Owner uint32
	Files []int
	Reply reply
	// ResolvConf is the descriptor of Spec.ResolvConf, or 0.
	ResolvConf int
	// Ends are the task's ends of Files, if those are socket pairs. task is the connection to the kernel that has taken
	// them, or 0.
	Ends []int
	task int
}

// newSocketFile is the name of SocketFile until it is ready.
const newSocketFile = SocketFile + ".new"

// listen opens the unix socket. Access is limited by the directory's mode, the socket's owner, and the peer's user ID.
func listen(dir string) (fd int, owner uint32, err error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return -1, 0, fmt.Errorf("look at the shared directory: %w", err)
	}
	// The socket gets its name last, because the node takes "permission denied" for a failure.
	path := filepath.Join(dir, newSocketFile)
	fd, err = unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, 0, fmt.Errorf("open socket: %w", err)
	}
	if err := bindAt(fd, dir); err != nil {
		return -1, 0, fmt.Errorf("bind %s: %w", path, err)
	}
	err = unix.Chmod(path, 0o600)
	if err == nil && unix.Chown(path, int(st.Uid), int(st.Gid)) != nil {
		// The file cannot be given to an owner that this user namespace does not map. Then only the directory's mode
		// protects it.
		err = unix.Chmod(path, 0o666)
	}
	if err != nil {
		return -1, 0, fmt.Errorf("set mode of %s: %w", path, err)
	}
	if err := unix.Listen(fd, 8); err != nil {
		return -1, 0, fmt.Errorf("listen at %s: %w", path, err)
	}
	return fd, st.Uid, os.Rename(path, filepath.Join(dir, SocketFile))
}

// bindAt binds through the directory's descriptor, because a path may be too long for a unix socket.
func bindAt(fd int, dir string) error {
	d, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(d)
	return unix.Bind(fd, &unix.SockaddrUnix{Name: fmt.Sprintf("/proc/self/fd/%d/%s", d, newSocketFile)})
}

// serve answers one client at a time, until ctx ends. It calls answered after each.
func (k *serverState) serve(ctx context.Context, answered func()) error {
	fd, err := unix.FcntlInt(uintptr(k.Listener), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("sandbox: accept: %w", err)
	}
	listener := os.NewFile(uintptr(fd), SocketFile) // Go's poller waits for it, so no thread has to
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { _ = listener.SetDeadline(time.Now()) })()
	raw, err := listener.SyscallConn()
	if err != nil {
		return fmt.Errorf("sandbox: accept: %w", err)
	}
	for {
		var client int
		var failure error
		err := raw.Read(func(fd uintptr) bool {
			client, _, failure = unix.Accept4(int(fd), unix.SOCK_CLOEXEC)
			return !errors.Is(failure, unix.EAGAIN)
		})
		err = cmp.Or(err, failure)
		switch {
		case err == nil:
			k.answer(client)
			unix.Close(client)
			answered()
		case ctx.Err() != nil:
			return nil
		case !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.ECONNABORTED):
			return fmt.Errorf("sandbox: accept: %w", err)
		}
	}
}

// answer answers one request. If a client fails, its connection is closed.
func (k *serverState) answer(fd int) {
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil || (cred.Uid != k.Owner && cred.Uid != 0) {
		return
	}
	timeout := unix.Timeval{Sec: clientTimeout}
	for _, opt := range []int{unix.SO_RCVTIMEO, unix.SO_SNDTIMEO} {
		if unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, opt, &timeout) != nil {
			return
		}
	}
	buf := make([]byte, maxRequest+1)
	n, err := ignoreEINTR(func() (int, error) { return unix.Read(fd, buf) })
	if err != nil || n == 0 {
		return
	}
	q, err := parseRequest(buf[:n])
	switch {
	case err != nil:
		refuse(fd, err.Error())
	case k.Ends != nil && q.Want != wantHandover && q.Want != wantRemove:
		k.askTask(fd, q)
	case q.Want == wantHandover:
		send(fd, k.Reply, k.Files...)
	case q.Want == wantRemove:
		k.removeDevice(q.Network)
		send(fd, reply{Version: protocolVersion})
	case q.Want == wantSockets:
		sendSockets(fd, k.withoutNodeEnds(kernelSockets))
	case q.Want == wantListeners:
		send(fd, reply{Version: protocolVersion, Listeners: listeners()})
	case q.Want == wantTraffic:
		t, err := traffic()
		if err != nil {
			refuse(fd, err.Error())
			return
		}
		send(fd, reply{Version: protocolVersion, Traffic: &t})
	case q.Want == wantConnect:
		sendConnection(fd, q)
	case q.Want == wantUnconnected:
		sendUnconnected(fd, q)
	default:
		refuse(fd, fmt.Sprintf("unknown request %q", q.Want))
	}
}

// removeDevice closes and forgets the device of a network, if there is one.
func (k *serverState) removeDevice(networkID string) {
	device := slices.IndexFunc(k.Reply.Devices, func(d deviceReply) bool { return d.NetworkID == networkID })
	if device < 0 {
		return
	}
	k.Reply.Devices = slices.Delete(k.Reply.Devices, device, device+1)
	file := dnsFiles + device
	unix.Close(k.Files[file])
	k.Files = slices.Delete(k.Files, file, file+1)
	if k.Ends != nil {
		unix.Close(k.Ends[file])
		k.Ends = slices.Delete(k.Ends, file, file+1)
	}
}

// sendSockets sends TCP connections, in packets of limited size.
func sendSockets(fd int, all iter.Seq[Socket]) {
	var batch []Socket
	total := 0
	for s := range all {
		total++
		if total > maxSockets {
			break
		}
		batch = append(batch, s)
		if len(batch) == socketsPerReply {
			if !send(fd, reply{Version: protocolVersion, Sockets: batch, More: true}) {
				return
			}
			batch = batch[:0]
		}
	}
	send(fd, reply{Version: protocolVersion, Sockets: batch})
}

// send sends a message with descriptors. It uses only calls that gVisor's filter allows the sentry.
func send(fd int, message any, files ...int) bool {
	data, err := json.Marshal(message)
	if err != nil {
		return false
	}
	for {
		_, err = unix.SendmsgN(fd, data, fdpass.Rights(files...), nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
		if !errors.Is(err, unix.EAGAIN) || !await(fd, unix.POLLOUT, clientTimeout*1000) {
			return err == nil
		}
	}
}

// await reports whether a descriptor has had an event within some milliseconds; -1 is no limit.
func await(fd int, event int16, limit int) bool {
	n, err := ignoreEINTR(func() (int, error) {
		return unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: event}}, limit)
	})
	return err == nil && n > 0
}

func ignoreEINTR(f func() (int, error)) (int, error) {
	for {
		n, err := f()
		if !errors.Is(err, unix.EINTR) {
			return n, err
		}
	}
}
