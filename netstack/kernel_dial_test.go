package netstack

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// TestKernelSockets has what concerns only that path.
func TestKernelSockets(t *testing.T) {
	inNamespace(t, func(t *testing.T) {
		onKernelPath(t, "no descriptors", func(t *testing.T, w *nearWorld) {
			w.fabric.socketFiles.limit = 4
			for range 6 {
				wantPassage(t, w.dialSite(), w.accept())
			}
			w.wantKernelConns(4)
		})
		onKernelPath(t, "no sandbox", func(t *testing.T, w *nearWorld) {
			w.sandboxDown.Store(true)
			wantPassage(t, w.dialSite(), w.accept())
			w.wantKernelConns(0)
		})
		onKernelPath(t, "listener on a device", kernelListenerOnDevice)
		onKernelPath(t, "ports of the task", kernelLeavesPorts)
		onKernelPath(t, "one port on both paths", kernelPortCollision)
		onKernelPath(t, "no ends are left in the task", kernelLeavesNoTimeWait)
		onKernelPath(t, "urgent data", kernelUrgentData)
		onKernelPath(t, "idle buffers", kernelIdleBuffers)
	})
}

func kernelListenerOnDevice(t *testing.T, w *nearWorld) {
	raw, _ := w.server.SyscallConn()
	_ = raw.Control(func(fd uintptr) {
		if err := unix.BindToDevice(int(fd), "eth0"); err != nil {
			t.Error(err)
		}
	})
	wantPassage(t, w.dialSite(), w.accept())
}

// Clients take no port from the task, and what it sends to their address still takes its link.
func kernelLeavesPorts(t *testing.T, w *nearWorld) {
	w.sysctl("net.ipv4.ip_local_port_range", "40000 40009")
	for range 12 {
		wantPassage(t, w.dial(outwardAddr, hostPort), w.accept())
	}
	w.wantKernelConns(10)
	outside, err := net.Listen("tcp", outwardAddr.String()+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer outside.Close()
	wantPassage(t, w.task.dial(t, outside.Addr().String()), w.keep(outside.Accept()))
}

// A client may use one port for two connections, which the task can only tell apart if it sees two.
func kernelPortCollision(t *testing.T, w *nearWorld) {
	for i, ports := range [][]uint16{{hostPort, meshedPort}, {meshedPort, hostPort}} {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: outwardAddr.AsSlice(), Port: 50000 + i}, Control: reuseAddr}
		var pairs []nearPair
		for _, port := range ports {
			p := nearPair{w.keep(d.Dial("tcp", fmt.Sprint(outwardAddr, ":", port))), w.accept()}
			wantPassage(t, p.client, p.task)
			pairs = append(pairs, p)
		}
		wantPassage(t, pairs[0].task, pairs[0].client)
	}
}

// An end in TIME_WAIT would answer the SYNs of the stack inside the namespace, also after a rollback.
func kernelLeavesNoTimeWait(t *testing.T, w *nearWorld) {
	for _, p := range append(w.connectBoth(), nearPair{w.dial(outwardAddr6, hostPort), w.accept()}) {
		_ = p.task.CloseWrite()
		if _, err := p.client.Read(make([]byte, 1)); err != io.EOF {
			t.Fatal(err)
		}
		_, _ = p.client.Write([]byte("bye"))
		_ = p.client.Close()
		if got, err := io.ReadAll(p.task); string(got) != "bye" || err != nil {
			t.Errorf("the task has read %q, %v", got, err)
		}
	}
	polltest.Within(t, 30*time.Second, "the task has only its listener", func() bool {
		var table []byte
		w.task.in(func() { table, _ = os.ReadFile("/proc/thread-self/net/tcp6") })
		return strings.Count(string(table), "\n") == 2
	})
}

func kernelUrgentData(t *testing.T, w *nearWorld) {
	client, task := w.dial(outwardAddr, hostPort), w.accept()
	wantPassage(t, client, task)
	w.fenced.Store(true) // so that the data piles up
	_ = duplexOf(client).(*hostConn).raw.Control(func(fd uintptr) { _ = unix.Send(int(fd), []byte{9}, unix.MSG_OOB) })
	if _, err := client.Write(make([]byte, 2*spliceFrom)); err != nil {
		t.Fatal(err)
	}
	w.fenced.Store(false)
	if _, err := io.ReadFull(task, make([]byte, 2*spliceFrom)); err != nil {
		t.Error(err)
	}
}

func kernelIdleBuffers(t *testing.T, w *nearWorld) {
	site, task := w.dialSite().(*kernelConn), w.accept()
	go func() { _, _ = io.CopyN(task, zeroReader{}, 4*burst) }()
	if _, err := io.CopyN(io.Discard, site, 4*burst); err != nil {
		t.Fatal(err)
	}
	if used := w.budget.State().Used; used != socketGrowth {
		t.Errorf("a fast connection has %d bytes of the budget", used)
	}
	polltest.Until(t, "the buffer is taken back", func() bool {
		site.buffer.all.reclaim()
		return w.budget.State().Used == 0
	})
	wantPassage(t, task, site)
}

// TestBurst has 800 clients download 300 kB at once, with a listen backlog that is too small for them. The packet
// socket has the buffer that most distributions allow.
func TestBurst(t *testing.T) {
	inNamespace(t, func(t *testing.T) {
		for name, kind := range map[string]Kind{"TUN": TUN, "veth": Packet} {
			for _, path := range []string{"stack", "kernel"} {
				t.Run(name+", "+path, func(t *testing.T) { downloadAtOnce(t, newNearWorld(t, kind, path)) })
			}
		}
	})
}

func downloadAtOnce(t *testing.T, w *nearWorld) {
	const clients = 800
	size := int64(300_000)
	if raceDetector { // it slows the stack so much that the last clients would wait for longer than busyDialTimeout
		size = 3000
	}
	_ = w.link.dev.raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 212992)
	})
	raw, _ := w.server.SyscallConn()
	_ = raw.Control(func(fd uintptr) { _ = unix.Listen(int(fd), 128) })
	body := make([]byte, size)
	go func() {
		for c, err := w.server.Accept(); err == nil; c, err = w.server.Accept() {
			go func() {
				defer c.Close()
				if _, err := c.Read(make([]byte, 1)); err == nil {
					_, _ = c.Write(body)
				}
			}()
		}
	}()
	var all sync.WaitGroup
	for range clients {
		c := w.dial(outwardAddr, hostPort)
		_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
		all.Go(func() {
			_, _ = c.Write([]byte{1})
			if n, err := io.Copy(io.Discard, c); n != size || err != nil {
				t.Errorf("a client got %d bytes: %v", n, err)
			}
		})
	}
	all.Wait()
	t.Logf("the task has repeated %d packets", w.Traffic().Tasks["near"].Retransmissions)
}
