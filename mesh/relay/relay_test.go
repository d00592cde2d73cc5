package relay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newRelay returns a Server that listens for nodes, which begin with their ID and a newline.
func newRelay(t testing.TB) (s *Server, addr string) {
	t.Helper()
	s, err := NewServer(nil)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				id := make([]byte, 1)
				if _, err := c.Read(id); err == nil {
					_ = s.Serve(Batched(c), string(id))
				}
			}()
		}
	}()
	return s, ln.Addr().String()
}

// dial connects to a relay as the node with an ID.
func dial(ctx context.Context, addr, id string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		_, err = c.Write([]byte(id))
	}
	return c, err
}

// connect returns a running Client of the node with an ID, when all relays know it. They drop datagrams for
// a node until then.
func connect(t testing.TB, id string, relays ...string) *Client {
	t.Helper()
	c := NewClient(ClientConfig{
		Relays: func() []string { return relays },
		Dial: func(ctx context.Context, addr string) (Conn, error) {
			conn, err := dial(ctx, addr, id)
			return Conn{Conn: Batched(conn), Relay: addr}, err
		},
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	polltest.Until(t, "the first notice of each relay", func() bool {
		links := c.Links()
		silent := slices.ContainsFunc(links, func(l *Link) bool { return l.heard.Load() == 0 })
		return len(links) == len(relays) && !silent
	})
	return c
}

// receive returns the next datagram.
func receive(t testing.TB, c *Client) string {
	t.Helper()
	select {
	case d := <-c.Received():
		defer d.Release()
		return d.From + ": " + string(*d.Data)
	case <-time.After(time.Minute):
		t.Fatal("no datagram")
		return ""
	}
}

func TestRelay(t *testing.T) {
	s, addr := newRelay(t)
	_, other := newRelay(t)
	a, b := connect(t, "a", addr, other), connect(t, "b", addr)
	var link *Link // to the first relay
	for _, l := range a.Links() {
		if l.Relay == addr {
			link = l
		}
	}
	if err := link.Send("b", [][]byte{[]byte("one"), []byte("two")}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"a: one", "a: two"} {
		if got := receive(t, b); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}

	// Another node is not there, and comes later.
	if err := link.Send("c", [][]byte{[]byte("lost")}); err != nil || !link.Reaches("b") {
		t.Errorf("%v; b can be reached: %t", err, link.Reaches("b"))
	}
	polltest.Until(t, "notice of absence",
		func() bool { return !link.Reaches("c") || link.Send("c", [][]byte{{0}}) != nil })
	connect(t, "c", addr)
	polltest.Until(t, "end of the absence", func() bool { return link.Reaches("c") })

	// The relay of the leader is the last choice.
	s.SetLeading(true)
	polltest.Until(t, "notice of the leader", func() bool { return a.Links()[1] == link && link.Leads() })
	s.SetLeading(false)
	polltest.Until(t, "notice of the leader's end", func() bool { return !link.Leads() })

	// A connection that fails is made again, and meanwhile the link says so.
	_ = link.Close()
	polltest.Until(t, "end of the link", func() bool { return !link.Reaches("b") && link.Send("b", nil) != nil })
	polltest.Until(t, "new link", func() bool { return len(a.Links()) == 2 })
}

// TestReplaced: a node's new connection replaces the last one, which may be dead without a word.
func TestReplaced(t *testing.T) {
	_, addr := newRelay(t)
	old, err := dial(t.Context(), addr, "a")
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	r := newReader(old)
	if _, _, err := r.next(); err != nil { // the relay knows the node
		t.Fatal(err)
	}
	a, b := connect(t, "a", addr), connect(t, "b", addr)
	if _, _, err := r.next(); err == nil {
		t.Error("the old connection is still open")
	}
	_ = b.Links()[0].Send("a", [][]byte{[]byte("hello")})
	if got := receive(t, a); got != "b: hello" {
		t.Errorf("got %q", got)
	}
}

// TestSlowNode: a node that receives nothing holds up no other, and takes limited memory. No frame is torn.
func TestSlowNode(t *testing.T) {
	s, addr := newRelay(t)
	slow, err := dial(t.Context(), addr, "s")
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Close()
	a, b := connect(t, "a", addr), connect(t, "b", addr)
	var served *node
	polltest.Until(t, "slow node", func() bool {
		s.mu.RLock()
		defer s.mu.RUnlock()
		served = s.nodes["s"]
		return served != nil
	})
	// On a busy machine the test takes longer than the relay waits for such a node.
	if fail := served.queue.socket.raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 0)
	}); fail != nil || err != nil {
		t.Fatal(fail, err)
	}
	burst := [][]byte{bytes.Repeat([]byte("x"), 1400)}
	for range 20000 {
		_ = a.Links()[0].Send("s", burst)
	}
	polltest.Until(t, "the relay has taken the flood", func() bool {
		q := a.Links()[0].queue
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.size == 0
	})
	_ = a.Links()[0].Send("b", [][]byte{[]byte("hello")})
	if got := receive(t, b); got != "a: hello" {
		t.Errorf("got %q", got)
	}
	q := served.queue
	q.mu.Lock()
	if q.size > maxQueue {
		t.Errorf("%d bytes wait", q.size)
	}
	q.mu.Unlock()
	_ = slow.SetDeadline(time.Now().Add(time.Minute))
	for r, last := newReader(slow), ""; last != "b"; {
		_ = b.Links()[0].Send("s", burst)
		from, datagram, err := r.next()
		last = from
		if err != nil || (from != "" && !bytes.Equal(datagram, burst[0])) {
			t.Fatalf("when the node reads again: %d bytes from %q, %v", len(datagram), from, err)
		}
	}
}

// TestFairness: a sender that floods a slow connection takes no room from one that sends little, and they take turns.
func TestFairness(t *testing.T) {
	q := newQueue(nil)
	now := time.Now()
	for range 1000 {
		q.push("loud", "loud", make([]byte, 1400))
	}
	if q.size > maxQueue || q.size < maxQueue*9/10 {
		t.Fatalf("%d bytes wait", q.size)
	}
	for i := range 100 {
		q.push("calm", "calm", fmt.Appendf(nil, "%d", i))
	}
	if first := q.pop(now); !strings.Contains(string(first.frames), "loud") {
		t.Error("the first in the queue is not the first to leave")
	}
	r := newReader(bytes.NewReader(q.pop(now).frames))
	for i := range 100 {
		if id, d, err := r.next(); err != nil || id != "calm" || string(d) != fmt.Sprint(i) {
			t.Fatalf("frame %d is %q from %q, %v", i, d, id, err)
		}
	}
}

// TestDrops: a pause of the process costs nothing, a slow connection loses gradually, and each loss is counted.
func TestDrops(t *testing.T) {
	const pushed = 1000 // more than fit
	for name, tc := range map[string]struct {
		pause, perChunk time.Duration
		least, most     int // of the queued frames, in percent
	}{
		"a pause":           {pause: 5 * time.Second, perChunk: time.Millisecond},
		"a slow connection": {perChunk: 10 * time.Millisecond, least: 1, most: 10},
		"a very slow one":   {perChunk: 200 * time.Millisecond, least: 80, most: 95},
	} {
		q, dropped, sent := newQueue(nil), 0, 0
		q.dropped = func(n int) { dropped += n }
		for range pushed {
			q.push("a", "a", make([]byte, 1400))
		}
		now, queued := time.Now(), pushed-dropped
		for _, c := range q.flows["a"].chunks {
			c.since = now
		}
		now = now.Add(tc.pause)
		for c := q.pop(now); c != nil; c = q.pop(now) {
			sent += c.count
			now = now.Add(tc.perChunk)
		}
		if lost := 100 * (queued - sent) / queued; lost < tc.least || lost > tc.most || sent+dropped != pushed {
			t.Errorf("%s: of %d frames, %d were queued, %d sent and %d counted", name, pushed, queued, sent, dropped)
		}
		if q.size != 0 || len(q.flows) != 0 {
			t.Errorf("%s: %d bytes of %d flows are left", name, q.size, len(q.flows))
		}
	}
}

// FuzzFrames: whatever arrives becomes frames or an error, and frames are read as they were written.
func FuzzFrames(f *testing.F) {
	f.Add(appendFrame(appendFrame(nil, "node", []byte("datagram")), "", nil))
	f.Add([]byte{0, 1, 255, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		r, again := newReader(bytes.NewReader(b)), []byte(nil)
		for {
			id, d, err := r.next()
			if err != nil {
				if !errors.Is(err, errFrame) && !bytes.HasPrefix(b, again) {
					t.Fatalf("%x was read as %x", b, again)
				}
				return
			}
			again = appendFrame(again, id, d)
		}
	})
}

func BenchmarkRelay(b *testing.B) {
	_, addr := newRelay(b)
	from, to := connect(b, "a", addr), connect(b, "b", addr)
	batch := make([][]byte, 32)
	for i := range batch {
		batch[i] = make([]byte, 1400)
	}
	b.SetBytes(int64(len(batch) * 1400))
	got := make(chan int)
	go func() {
		n := 0
		for {
			select {
			case d := <-to.Received():
				d.Release()
				n++
			case <-time.After(time.Second):
				got <- n
				return
			}
		}
	}()
	for b.Loop() {
		_ = from.Links()[0].Send("b", batch)
	}
	b.ReportMetric(float64(<-got)/float64(b.N*len(batch)), "received")
}
