package netstack

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// TestNearPaths has what holds for sites and host-mode ports, whether they use kernel sockets or the stack.
func TestNearPaths(t *testing.T) {
	inNamespace(t, func(t *testing.T) {
		onBothPaths(t, "addresses", nearAddresses)
		onBothPaths(t, "stand-in", nearStandIn)
		onBothPaths(t, "transfer and counters", nearTransfer)
		onBothPaths(t, "refusal", nearRefusal)
		onBothPaths(t, "answer before a reset", nearAnswerBeforeReset)
		onBothPaths(t, "draining and last words", nearLastWords)
		onBothPaths(t, "fence", nearFence)
		onBothPaths(t, "fenced to the end", nearFencedToTheEnd)
		onBothPaths(t, "handover", nearHandover)
		onBothPaths(t, "stop", nearStop)
		onBothPaths(t, "budget", nearBudget)
	})
}

func nearAddresses(t *testing.T, w *nearWorld) {
	for from, want := range map[netip.Addr]netip.Addr{
		outwardAddr: outwardAddr, outwardAddr6: outwardAddr6, addr("127.0.0.1"): addr("10.0.16.1"),
	} {
		client, task := w.dial(from, hostPort), w.accept()
		wantPassage(t, task, client)
		seen, own := addrPortOf(task.RemoteAddr()), addrPortOf(client.LocalAddr())
		if seen.Addr() != want || !slices.Contains(w.link.cfg.Addrs, addrPortOf(task.LocalAddr()).Addr()) {
			t.Errorf("the task sees %s as %s, at %s", own, seen, task.LocalAddr())
		}
		if from == want && seen != own && (!w.kernel || hasLocalPortRange(client)) {
			t.Errorf("the task sees the port of %s as %d", own, seen.Port())
		}
	}
	w.dialSite()
	if seen := addrPortOf(w.accept().RemoteAddr()); seen.Addr() != addr("10.0.16.1") {
		t.Errorf("the task sees a site's connection from %s", seen)
	}
	wantPassage(t, w.dial(outwardAddr, meshedPort), w.accept())
	w.wantKernelConns(4) // not that of the routing mesh
}

func hasLocalPortRange(c *net.TCPConn) (has bool) {
	_ = duplexOf(c).(*hostConn).raw.Control(func(fd uintptr) {
		_, err := unix.GetsockoptInt(int(fd), unix.SOL_IP, unix.IP_LOCAL_PORT_RANGE)
		has = err == nil
	})
	return has
}

func nearTransfer(t *testing.T, w *nearWorld) {
	const size = 8 << 20
	echoAll(t, w.server)
	exchange(t, w.dial(outwardAddr, hostPort), size)
	site := w.dialSite()
	go func() {
		_, _ = io.CopyN(site, zeroReader{}, size)
		_ = site.(duplex).CloseWrite()
	}()
	if n, err := io.Copy(io.Discard, site); n != size || err != nil {
		t.Errorf("a site got %d bytes back: %v", n, err)
	}
	polltest.Until(t, "both directions are counted", func() bool {
		traffic := w.Traffic()
		task, pair := traffic.Tasks["near"], traffic.Pairs[Pair{To: "web"}]
		return min(task.Sent, task.Received) >= 2*size && pair.Sent == size && pair.Received == size
	})
	if task := w.Traffic().Tasks["near"]; max(task.Sent, task.Received) > 3*size || task.Connections != 2 {
		t.Errorf("the task has %+v", task)
	}
}

func nearRefusal(t *testing.T, w *nearWorld) {
	_, err := w.DialTask(t.Context(), netip.Addr{}, netip.AddrPortFrom(addr(nearTask), 81))
	if !errors.Is(err, errRefused) {
		t.Errorf("a closed port: %v", err)
	}
	polltest.Until(t, "the refusal is counted", func() bool { return w.Traffic().Tasks["near"].Refusals == 1 })
}

func nearAnswerBeforeReset(t *testing.T, w *nearWorld) {
	client, written := w.dial(outwardAddr, hostPort), make(chan error, 1)
	go func() {
		_, err := io.CopyN(client, zeroReader{}, 24<<20) // more than all buffers hold
		written <- err
	}()
	refuseUpload(t, w.server)
	<-written
	if got, _ := io.ReadAll(client); !bytes.Equal(got, refusal) {
		t.Errorf("the port's client got %d of %d bytes", len(got), len(refusal))
	}
	site := w.dialSite()
	failed := upload(site)
	refuseUpload(t, w.server)
	<-failed
	wantRefusal(t, site)
}

func nearLastWords(t *testing.T, w *nearWorld) {
	silent, silentTask := w.dial(outwardAddr, hostPort), w.accept()
	client, task := w.dial(outwardAddr, hostPort), w.accept()
	wantPassage(t, task, client)
	wantPassage(t, silentTask, silent)
	w.publish(PortBackend{Addr: addr(nearTask), Draining: true})
	wantPassage(t, silent, silentTask)

	_, _ = task.Write(refusal)
	_ = task.CloseWrite()
	polltest.Until(t, "the answer has left", func() bool { return duplexOf(task).unacknowledged() == 0 })
	_ = w.link.Close()
	w.publish()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, refusal) {
		t.Errorf("%d bytes of %d: %v", len(got), len(refusal), err)
	}
	if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("the client of a task that is gone: %v", err)
	}
}

// sendWhileFenced has both ends of each pair send a byte, and fails if one arrives. The channel gets each result.
func sendWhileFenced(t *testing.T, pairs []nearPair) <-chan error {
	t.Helper()
	results := make(chan error, 2*len(pairs))
	for _, p := range pairs {
		for _, c := range []net.Conn{p.client, p.task} {
			go func() { _, _ = c.Write([]byte{1}) }()
			go func() {
				_, err := c.Read(make([]byte, 1))
				results <- err
			}()
		}
	}
	select {
	case err := <-results:
		t.Fatalf("a read has ended while the task is fenced: %v", err)
	case <-time.After(4 * fencePoll):
	}
	return results
}

func wantFenceHolds(t *testing.T, w *nearWorld, pairs []nearPair) {
	t.Helper()
	w.fenced.Store(true)
	results := sendWhileFenced(t, pairs)
	w.fenced.Store(false)
	for range cap(results) {
		if err := <-results; err != nil {
			t.Errorf("after the fence was lifted: %v", err)
		}
	}
}

func nearFence(t *testing.T, w *nearWorld) {
	wantFenceHolds(t, w, w.connectBoth())
	w.fenced.Store(true)
	w.dial(outwardAddr, hostPort)
	_ = w.server.SetDeadline(time.Now().Add(2 * fencePoll))
	if _, err := w.server.Accept(); err == nil {
		t.Error("a fenced task got a connection")
	}
}

// The fence forgets a task once that is detached. Its last answers must not arrive then.
func nearFencedToTheEnd(t *testing.T, w *nearWorld) {
	pairs := w.connectBoth()
	w.fenced.Store(true)
	for _, p := range pairs {
		_, _ = p.task.Write([]byte("committed"))
		_ = p.task.Close()
	}
	_ = w.link.Close()
	w.fenced.Store(false)
	for _, p := range pairs {
		_ = p.client.SetDeadline(time.Now().Add(4 * fencePoll))
		if got, err := io.ReadAll(p.client); len(got) > 0 || err == nil {
			t.Errorf("the client got %q, %v", got, err)
		}
	}
}

func nearHandover(t *testing.T, w *nearWorld) {
	pairs := w.connectBoth()
	old := w.startAgent()
	if got := old.Connections(); got != len(pairs) {
		t.Errorf("the old agent counts %d connections", got)
	}
	ended := drain(t, old)
	for _, p := range pairs {
		wantPassage(t, p.client, p.task)
		wantPassage(t, p.task, p.client)
	}
	wantFenceHolds(t, w, pairs)
	w.connectBoth()
	for _, p := range pairs {
		_ = p.client.Close()
		if _, err := p.task.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the task reads %v", err)
		}
		_ = p.task.Close()
	}
	if left := <-ended; left != 0 {
		t.Errorf("the old agent has ended with %d connections", left)
	}
}

func nearStop(t *testing.T, w *nearWorld) {
	pairs := w.connectBoth()
	w.stop()
	for _, p := range pairs {
		if _, err := p.client.Read(make([]byte, 1)); err == nil || err == io.EOF || timedOut(err) {
			t.Errorf("the client reads %v, want an error", err)
		}
	}
	if n := w.fabric.socketFiles.used.Load(); n != 0 {
		t.Errorf("%d sockets are left", n)
	}
}

// Clients that stop reading cost the node and the task little, and the budget gets everything back.
func nearBudget(t *testing.T, w *nearWorld) {
	const clients = 4 * crowd
	var pairs []nearPair
	for range clients {
		client, task := w.dial(outwardAddr, hostPort), w.accept()
		_ = client.SetReadBuffer(16 << 10)
		pairs = append(pairs, nearPair{client, task})
		go func() { _, _ = io.Copy(task, zeroReader{}) }()
	}
	last := uint64(0)
	for sent := uint64(1); sent != last; sent = w.Traffic().Tasks["near"].Sent {
		last = sent
		<-time.After(2 * readPeriod)
	}
	if used := w.budget.State().Used; used > clients*(200<<10) {
		t.Errorf("each client takes %d KiB of the budget", used/clients>>10)
	}
	unsent, unread := 0, 0
	for _, p := range pairs {
		unsent += duplexOf(p.task).unacknowledged()
	}
	kernel := w.proxy.live.Load().kernel
	kernel.mu.Lock()
	for c := range kernel.open {
		unread += c.buffer.unread()
	}
	kernel.mu.Unlock()
	if paid := int(w.budget.State().Used); unread > paid+clients*firstSocketBuffer/4 || unsent > clients<<20 {
		t.Errorf("the node's sockets hold %d bytes for a budget of %d, and the task's %d", unread, paid, unsent)
	}
	kernel.pipes.mu.Lock()
	if pipes := kernel.pipes.busy + len(kernel.pipes.idle); pipes > maxPipes {
		t.Errorf("%d pipes are open", pipes)
	}
	kernel.pipes.mu.Unlock()
	for _, p := range pairs {
		_ = p.client.Close()
	}
	polltest.Until(t, "the budget is whole", func() bool { return w.budget.State().Used == 0 })
}
