package sandbox_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/netstack/sandbox/sandboxtest"
)

// host is one namespace with a sandbox and a task.
type host struct {
	t   *testing.T
	dir string
	in  io.WriteCloser
	out *bufio.Scanner
}

// start needs user namespaces, which are available to unprivileged users almost everywhere. It works with the race
// detector.
func start(t *testing.T, spec sandbox.Spec) *host {
	t.Helper()
	// The path is longer than that of a unix socket may be.
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 30))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := spec.Write(dir); err != nil {
		t.Fatal(err)
	}
	c := exec.Command("/proc/self/exe", "task", dir)
	c.Stderr = os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
		Pdeathsig:   syscall.SIGKILL,
	}
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		skiptest.Lacks(t, "needs user namespaces: %v", err)
	}
	t.Cleanup(func() {
		in.Close()
		if err := c.Wait(); err != nil {
			t.Errorf("sandbox ended with %v, not on its signal", err)
		}
	})
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	return &host{t: t, dir: dir, in: in, out: lines}
}

func (h *host) do(format string, args ...any) string {
	h.t.Helper()
	fmt.Fprintf(h.in, format+"\n", args...)
	if !h.out.Scan() {
		h.t.Fatalf("task ended at %q", fmt.Sprintf(format, args...))
	}
	if strings.HasPrefix(h.out.Text(), "error: ") {
		h.t.Fatalf("%s: %s", fmt.Sprintf(format, args...), h.out.Text())
	}
	return h.out.Text()
}

func (h *host) requestHandover() *sandbox.Handover {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), 20*time.Second)
	defer cancel()
	got, err := sandbox.RequestHandover(ctx, h.dir)
	if err != nil {
		h.t.Fatal(err)
	}
	return got
}

func kinds(t *testing.T, test func(t *testing.T, kind sandbox.Kind)) {
	t.Run("tun", func(t *testing.T) {
		f, err := os.OpenFile(sandbox.TUNPath, os.O_RDWR, 0)
		if err != nil {
			skiptest.Lacks(t, "TUN is closed to this user: %v", err)
		}
		f.Close()
		test(t, sandbox.KindTUN)
	})
	t.Run("packet", func(t *testing.T) { test(t, sandbox.KindPacket) })
}

func spec(kind sandbox.Kind, last int) sandbox.Spec {
	prefix := func(format string) netip.Prefix { return netip.MustParsePrefix(fmt.Sprintf(format, last)) }
	return sandbox.Spec{Kind: kind, Devices: []sandbox.DeviceSpec{
		{
			Name: "eth0", NetworkID: "net0", MTU: 1420, Default: true,
			Addrs:    []netip.Prefix{prefix("10.0.16.%d/24"), prefix("fd00:16::%d/64")},
			Gateways: []netip.Addr{netip.MustParseAddr("10.0.16.1"), netip.MustParseAddr("fd00:16::1")},
		},
		{
			Name: "eth1", NetworkID: "net1", MTU: 1400,
			Addrs:    []netip.Prefix{prefix("10.0.17.%d/24")},
			Gateways: []netip.Addr{netip.MustParseAddr("10.0.17.1")},
		},
	}}
}

func TestTwoTasksConnect(t *testing.T) {
	kinds(t, func(t *testing.T, kind sandbox.Kind) {
		a, b := start(t, spec(kind, 5)), start(t, spec(kind, 6))
		sw := sandboxtest.NewSwitch()
		defer sw.Close()
		sw.Connect(a.requestHandover())
		sw.Connect(b.requestHandover())
		for _, addr := range []string{"10.0.16.6:80", "10.0.17.6:80", "[fd00:16::6]:80"} {
			b.do("listen %s", addr)
			a.do("dial %s", addr)
			a.do("send 4000000")
		}
		if sw.Super.Load() == 0 {
			t.Error("no super-packet was seen: offloads are off")
		}
		if got := a.do("udp 203.0.113.9:53"); !strings.HasPrefix(got, "10.0.16.5:") {
			t.Errorf("the outside is reached from %s, not from the default device", got)
		}
		if got := a.do("devices"); !strings.Contains(got, "eth0 1420 [10.0.16.5/24 fd00:16::5/64]") ||
			strings.Contains(got, "fe80") {
			t.Errorf("devices: %s", got)
		}
	})
}

// A veth offers what no virtio header can describe. Such packets would be lost, so the kernel must segment them itself.
func TestOffloadsThatTheNodeReads(t *testing.T) {
	kinds(t, func(t *testing.T, kind sandbox.Kind) {
		h := start(t, spec(kind, 5))
		if got := h.requestHandover(); len(got.Warnings) > 0 {
			t.Errorf("warnings: %q", got.Warnings)
		}
		got := h.do("offloads eth0")
		for _, name := range []string{"tx-tcp-segmentation", "tx-tcp6-segmentation", "tx-checksum-ip-generic"} {
			if !strings.Contains(got, " "+name+" ") {
				t.Errorf("%s is off", name)
			}
		}
		for _, name := range []string{"sctp", "tx-gre", "tx-ipxip", "tx-udp_tnl"} {
			if strings.Contains(got, name) {
				t.Errorf("an offload of %s is on: %s", name, got)
			}
		}
	})
}

// After a restart, the node gets the descriptors again, and connections through the devices continue.
func TestHandoverAgain(t *testing.T) {
	kinds(t, func(t *testing.T, kind sandbox.Kind) {
		a, b := start(t, spec(kind, 5)), start(t, spec(kind, 6))
		sw := sandboxtest.NewSwitch()
		sw.Connect(a.requestHandover())
		sw.Connect(b.requestHandover())
		b.do("listen 10.0.16.6:80")
		a.do("dial 10.0.16.6:80")
		a.do("send 100000")
		sw.Close()

		again := sandboxtest.NewSwitch()
		defer again.Close()
		again.Connect(a.requestHandover())
		again.Connect(b.requestHandover())
		a.do("send 100000")

		got, err := sandbox.Sockets(t.Context(), b.dir)
		if err != nil {
			t.Fatal(err)
		}
		if len(got) != 1 || got[0].Local != netip.MustParseAddrPort("10.0.16.6:80") ||
			got[0].Remote.Addr() != netip.MustParseAddr("10.0.16.5") {
			t.Errorf("sockets: %v", got)
		}
	})
}

// The traffic shows which clients wait for an answer, and distinguishes the task's own connections from incoming ones.
func TestTraffic(t *testing.T) {
	kinds(t, func(t *testing.T, kind sandbox.Kind) {
		a, b := start(t, spec(kind, 5)), start(t, spec(kind, 6))
		sw := sandboxtest.NewSwitch()
		defer sw.Close()
		sw.Connect(a.requestHandover())
		sw.Connect(b.requestHandover())
		if got := b.traffic(); got.Connections != 0 || got.Silent != -1 {
			t.Errorf("without connections: %+v", got)
		}
		b.do("listen 10.0.16.6:80")
		b.do("hear [fd00:16::6]:81")
		a.do("dial 10.0.16.6:80")
		a.do("send 1000")
		b.traffics("answered", func(got sandbox.Traffic) bool {
			return got.Connections == 1 && got.Waiting == 0 && got.Unsent == 0 && got.Silent >= 50
		})
		a.do("dial [fd00:16::6]:81")
		b.traffics(
			"before any request",
			func(got sandbox.Traffic) bool { return got.Connections == 2 && got.Waiting == 1 && got.Silent >= 50 },
		)
		a.do("say hello?")
		b.traffics("a question", func(got sandbox.Traffic) bool { return got.Connections == 2 && got.Waiting == 1 })
		b.do("stream 10.0.16.6:82")
		a.do("dial 10.0.16.6:82")
		b.traffics("a stream", func(got sandbox.Traffic) bool { return got.Connections == 3 && got.Answering == 1 })
		if got := a.traffic(); got.Connections != 0 || got.Waiting != 0 {
			t.Errorf("the one that connected: %+v", got)
		}
	})
}

func (h *host) traffic() sandbox.Traffic {
	h.t.Helper()
	got, err := sandbox.ReadTraffic(h.t.Context(), h.dir)
	if err != nil {
		h.t.Fatal(err)
	}
	return got
}

// traffics waits until the traffic is as wanted.
func (h *host) traffics(what string, ok func(sandbox.Traffic) bool) {
	h.t.Helper()
	polltest.Eventually(h.t, time.Minute, what, func() error {
		if got := h.traffic(); !ok(got) {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

// TestConnect: a port of the task can be reached from inside, also one that listens on the loopback address only.
func TestConnect(t *testing.T) {
	a := start(t, spec(sandbox.KindPacket, 5))
	a.requestHandover()
	a.do("listen 127.0.0.1:80")
	a.do("listen [::1]:81")
	for _, port := range []uint16{80, 81} {
		c, err := sandbox.Connect(t.Context(), a.dir, port)
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 5)
		if _, err = io.WriteString(c, "hello"); err == nil {
			_, err = io.ReadFull(c, got)
		}
		if err != nil || string(got) != "hello" {
			t.Errorf("port %d echoes %q, %v", port, got, err)
		}
		c.Close()
	}
	if _, err := sandbox.Connect(t.Context(), a.dir, 82); err == nil ||
		!strings.Contains(err.Error(), "port 82 of the task: connection refused") {
		t.Errorf("a port without a listener: %v", err)
	}
}

func TestNoPrivilegeIsLeft(t *testing.T) {
	h := start(t, spec(sandbox.KindPacket, 5))
	h.requestHandover().Close()
	status := h.do("status")
	for _, set := range []string{"CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"} {
		if !strings.Contains(status, set+":\t0000000000000000;") {
			t.Errorf("%s is not empty in %s", set, status)
		}
	}
	if !strings.Contains(status, "NoNewPrivs:\t1;") {
		t.Error("no_new_privs is not set")
	}
	t.Log(h.do("memory"))
}

func TestSetupErrorIsReported(t *testing.T) {
	dir := t.TempDir()
	c := exec.Command("/proc/self/exe", "sandbox", dir)
	if err := c.Run(); err == nil {
		t.Fatal("a sandbox without a spec is still running")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := sandbox.RequestHandover(ctx, dir)
	if err == nil || !strings.Contains(err.Error(), "read sandbox spec") {
		t.Errorf("got %v", err)
	}
}

func TestRemoveDevice(t *testing.T) {
	kinds(t, func(t *testing.T, kind sandbox.Kind) {
		s := spec(kind, 5)
		s.Changes, s.Devices[1].Default = true, true
		h := start(t, s)
		h.requestHandover().Close()
		const outside = "udp 192.0.2.1:9" // only routed, nothing is sent
		if from := h.do(outside); !strings.HasPrefix(from, "10.0.16.5:") {
			t.Errorf("the default route leads through %s", from)
		}
		if err := sandbox.RemoveDevice(t.Context(), h.dir, "net0"); err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(time.Minute); strings.Contains(h.do("devices"),
			"eth0"); time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("the device stays")
			}
		}
		if from := h.do(outside); !strings.HasPrefix(from, "10.0.17.5:") {
			t.Errorf("the default route leads through %s afterwards", from)
		}
		left := h.requestHandover()
		defer left.Close()
		if len(left.Devices) != 1 || left.Devices[0].NetworkID != "net1" {
			t.Errorf("the handover has %+v", left.Devices)
		}
	})
}
