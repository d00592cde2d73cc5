package sandbox_test

import (
	"net"
	"net/netip"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// sysctlsEnv makes the task set the sysctls before it starts its sandbox, as an engine does.
const sysctlsEnv = "MESHSWARM_TEST_SYSCTLS"

func setSocketSysctls() error {
	const ipv6 = true
	for _, name := range tasksocket.Sysctls(ipv6) {
		if err := os.WriteFile(tasksocket.SysctlPath(name), []byte(os.Getenv(sysctlsEnv)), 0); err != nil {
			return err
		}
	}
	return nil
}

func TestTaskSocketSupport(t *testing.T) {
	for name, tc := range map[string]struct {
		asked, want tasksocket.Support
		sysctls     string
	}{
		"all is there":          {tasksocket.Available, tasksocket.Available, "1"},
		"the sysctls are off":   {tasksocket.Available, tasksocket.NoSysctls, "0"},
		"the node has a reason": {tasksocket.NetAdmin, tasksocket.NetAdmin, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(sysctlsEnv, tc.sysctls)
			s := spec(sandbox.KindPacket, 5)
			s.TaskSockets = tc.asked
			h := start(t, s).requestHandover()
			defer h.Close()
			if got := h.TaskSockets; got.Support != tc.want || (got.Open != nil) != (tc.want == tasksocket.Available) {
				t.Errorf("%+v, want %s", got, tc.want)
			}
		})
	}
}

// The node connects from a client's address without a packet on the link, and its end is not taken for the task's.
func TestTaskSockets(t *testing.T) {
	t.Setenv(sysctlsEnv, "1")
	s := spec(sandbox.KindPacket, 5)
	s.TaskSockets = tasksocket.Available
	task := start(t, s)
	h := task.requestHandover()
	defer h.Close()
	task.do("hear 10.0.16.5:80")
	fds, err := h.TaskSockets.Open(t.Context(), unix.AF_INET)
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range fds[1:] {
		unix.Close(fd)
	}
	file := os.NewFile(uintptr(fds[0]), "task")
	defer file.Close()
	if err := tasksocket.Prepare(fds[0], unix.AF_INET); err != nil {
		t.Fatal(err)
	}
	// With the port of the task's listener, the node's end looks like a connection that the task has accepted.
	if err := unix.Bind(fds[0], &unix.SockaddrInet4{Addr: [4]byte{192, 0, 2, 1}, Port: 80}); err != nil {
		t.Fatal(err)
	}
	to := &unix.SockaddrInet4{Addr: [4]byte{10, 0, 16, 5}, Port: 80}
	if err := unix.Connect(fds[0], to); err != unix.EINPROGRESS {
		t.Fatal(err)
	}
	c, err := net.FileConn(file)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write([]byte("request")); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the task has one connection, whose client waits", func() bool {
		traffic, err := sandbox.ReadTraffic(t.Context(), task.dir)
		return err == nil && traffic.Connections == 1 && traffic.Waiting == 1
	})
	want := sandbox.Socket{
		Local: netip.MustParseAddrPort("10.0.16.5:80"), Remote: netip.MustParseAddrPort("192.0.2.1:80"),
	}
	if got, err := sandbox.Sockets(t.Context(), task.dir); err != nil || len(got) != 1 || got[0] != want {
		t.Errorf("the task's sockets: %v, %v", got, err)
	}
}
