package sandbox

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const (
	keepArg       = "keep"
	maxStateSize  = 1 << 18
	clientTimeout = 5    // seconds for a client's request
	trimAfter     = 1000 // milliseconds without a client
)

// serverState is what the first stage passes to the second, in a memory file. The descriptors stay open during exec.
type serverState struct {
	Listener int
	// Owner is the user ID of the shared folder's owner, the node, in this user namespace.
	Owner uint32
	Files []int
	Reply reply
	// ResolvConf is the descriptor of Spec.ResolvConf, or 0.
	ResolvConf int
}

// listen opens the unix socket. Access is limited by the folder's mode, the socket's owner, and the peer's user ID.
func listen(dir string) (fd int, owner uint32, err error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return -1, 0, fmt.Errorf("look at the shared folder: %w", err)
	}
	path := filepath.Join(dir, SocketFile)
	fd, err = unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, 0, fmt.Errorf("open socket: %w", err)
	}
	if err := bindAt(fd, dir); err != nil {
		return -1, 0, fmt.Errorf("bind %s: %w", path, err)
	}
	err = unix.Chmod(path, 0o600)
	if err == nil && unix.Chown(path, int(st.Uid), int(st.Gid)) != nil {
		// The file cannot be given to an owner that this user namespace does not map. Then only the folder's mode
		// protects it.
		err = unix.Chmod(path, 0o666)
	}
	if err != nil {
		return -1, 0, fmt.Errorf("set mode of %s: %w", path, err)
	}
	if err := unix.Listen(fd, 8); err != nil {
		return -1, 0, fmt.Errorf("listen at %s: %w", path, err)
	}
	return fd, st.Uid, nil
}

// bindAt binds through the folder's descriptor, because a path may be too long for a unix socket.
func bindAt(fd int, dir string) error {
	d, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(d)
	return unix.Bind(fd, &unix.SockaddrUnix{Name: fmt.Sprintf("/proc/self/fd/%d/%s", d, SocketFile)})
}

// exec drops all privileges and executes the second stage. The caller must have locked its thread. It returns only
// after an error.
func (k serverState) exec() error {
	data, err := json.Marshal(k)
	if err != nil {
		return fmt.Errorf("encode state: %w", err)
	}
	mem, err := unix.MemfdCreate("sandbox", 0)
	if err != nil {
		return fmt.Errorf("create memory file: %w", err)
	}
	if _, err := unix.Pwrite(mem, data, 0); err != nil {
		return fmt.Errorf("write memory file: %w", err)
	}
	for _, fd := range append([]int{k.Listener}, k.Files...) {
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFD, 0); err != nil {
			return fmt.Errorf("keep descriptor %d: %w", fd, err)
		}
	}
	// With huge pages, a heap of some hundred KiB would use megabytes.
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0)
	if err := dropPrivileges(); err != nil {
		return err
	}
	argv := []string{"meshswarm", "sandbox", keepArg, strconv.Itoa(mem)}
	env := append(os.Environ(), "GOMAXPROCS=1", "GOGC=off") // while its packages are initialized
	if err := unix.Exec("/proc/self/exe", argv, env); err != nil {
		return fmt.Errorf("execute second stage: %w", err)
	}
	return nil
}

// serve is the second stage: it holds the descriptors and serves one client at a time, until SIGTERM.
func serve(mem int) error {
	k, err := readState(mem)
	if err != nil {
		return fmt.Errorf("sandbox: %w", err)
	}
	if err := checkPrivileges(); err != nil {
		return fmt.Errorf("sandbox: %w", err)
	}
	for _, fd := range append([]int{k.Listener}, k.Files...) {
		unix.CloseOnExec(fd)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, unix.SIGTERM, unix.SIGINT)
	go func() {
		<-stop
		restoreResolvConf(k.ResolvConf)
		os.Exit(0)
	}()
	time.AfterFunc(time.Second/2, func() { debug.SetGCPercent(10) }) // after the task's start
	for idle := false; ; {
		if !idle && !k.clientComes() {
			TrimMemory()
			idle = true
		}
		fd, _, err := unix.Accept4(k.Listener, unix.SOCK_CLOEXEC)
		switch {
		case err == nil:
			k.answer(fd)
			unix.Close(fd)
			idle = false
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.ECONNABORTED):
		default:
			return fmt.Errorf("sandbox: accept: %w", err)
		}
	}
}

// clientComes waits a moment for the next client. If there is none, memory is trimmed, so that no client waits for
// that.
func (k serverState) clientComes() bool {
	n, err := ignoreEINTR(func() (int, error) {
		return unix.Poll([]unix.PollFd{{Fd: int32(k.Listener), Events: unix.POLLIN}}, trimAfter)
	})
	return err == nil && n > 0
}

func readState(mem int) (serverState, error) {
	var k serverState
	buf := make([]byte, maxStateSize)
	n, err := unix.Pread(mem, buf, 0)
	unix.Close(mem)
	if err != nil {
		return k, fmt.Errorf("read state: %w", err)
	}
	if err := json.Unmarshal(buf[:n], &k); err != nil {
		return k, fmt.Errorf("read state: %w", err)
	}
	return k, nil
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
		send(fd, reply{Version: protocolVersion, Error: err.Error()})
	case q.Want == wantHandover:
		send(fd, k.Reply, k.Files...)
	case q.Want == wantRemove:
		if i := slices.IndexFunc(k.Reply.Devices,
			func(d deviceReply) bool { return d.NetworkID == q.Network }); i >= 0 {
			unix.Close(k.Files[2+i])
			k.Files, k.Reply.Devices = slices.Delete(k.Files, 2+i, 3+i), slices.Delete(k.Reply.Devices, i, i+1)
		}
		send(fd, reply{Version: protocolVersion})
	case q.Want == wantSockets:
		sendSockets(fd)
	case q.Want == wantListeners:
		send(fd, reply{Version: protocolVersion, Listeners: listeners()})
	case q.Want == wantTraffic:
		t, err := traffic()
		if err != nil {
			send(fd, reply{Version: protocolVersion, Error: err.Error()})
			return
		}
		send(fd, reply{Version: protocolVersion, Traffic: &t})
	case q.Want == wantConnect:
		sendConnection(fd, q)
	default:
		send(fd, reply{Version: protocolVersion, Error: fmt.Sprintf("unknown request %q", q.Want)})
	}
}

// sendSockets sends the namespace's TCP connections, in packets of limited size.
func sendSockets(fd int) {
	var batch []Socket
	total := 0
	for _, name := range socketTables() {
		f, err := os.Open(name)
		if err != nil {
			continue // no IPv6 in this kernel
		}
		for lines := bufio.NewScanner(f); lines.Scan() && total < maxSockets; {
			s, ok := parseSocket(lines.Text())
			if !ok {
				continue
			}
			batch, total = append(batch, s), total+1
			if len(batch) == socketsPerReply {
				if !send(fd, reply{Version: protocolVersion, Sockets: batch, More: true}) {
					f.Close()
					return
				}
				batch = batch[:0]
			}
		}
		f.Close()
	}
	send(fd, reply{Version: protocolVersion, Sockets: batch})
}

func send(fd int, r reply, files ...int) bool {
	data, err := json.Marshal(r)
	if err != nil {
		return false
	}
	var rights []byte
	if len(files) > 0 {
		rights = unix.UnixRights(files...)
	}
	_, err = ignoreEINTR(func() (int, error) { return unix.SendmsgN(fd, data, rights, nil, unix.MSG_NOSIGNAL) })
	return err == nil
}

func ignoreEINTR(f func() (int, error)) (int, error) {
	for {
		n, err := f()
		if !errors.Is(err, unix.EINTR) {
			return n, err
		}
	}
}
