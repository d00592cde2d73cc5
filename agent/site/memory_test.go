package site

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

const (
	smallBudget = 16 << 20
	getQuick    = "GET /quick HTTP/1.1\r\nHost: a.test\r\n"
)

// crowdedNode has a task that answers /quick at once, and other paths never. It counts those.
func crowdedNode(t *testing.T) (*node, *atomic.Int64) {
	n, open := newNodeWithin(t, smallBudget), new(atomic.Int64)
	n.sites("s", "a.test:80,http")
	n.task("s", "t", func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/quick" {
			open.Add(1)
			<-r.Context().Done()
		}
	})
	return n, open
}

func (n *node) awaitEmptyBudget(t *testing.T) {
	t.Helper()
	polltest.Within(t, patience, "the budget has all memory back", func() bool {
		return n.cfg.Budget.State().Used == 0
	})
}

// useShare takes all of the budget that a client of a service gets, and returns the function that gives it back.
func (n *node) useShare(service, addr string) (release func()) {
	step := budget.Claim{Service: service, Client: netip.MustParseAddr(addr), Bytes: 1 << 10}
	taken := step
	taken.Bytes = 0
	for n.cfg.Budget.Admit(step) {
		taken.Bytes += step.Bytes
	}
	return func() { n.cfg.Budget.Release(taken) }
}

// One client cannot use the whole budget.
func TestRequestLimit(t *testing.T) {
	n, open := crowdedNode(t)
	early := n.raw(1, "")
	polltest.Within(t, patience, "the connection is admitted", func() bool { return n.Connections() == 1 })
	const streams = 120
	openStreams(t, n, streams)
	polltest.Within(t, patience, "each request is open or refused", func() bool {
		return open.Load()+int64(n.cfg.Budget.State().Refusals) == streams
	})
	if got := open.Load() * requestCost; got < smallBudget/2 || got > smallBudget*2/3 {
		t.Errorf("%d requests are open", open.Load())
	}
	io.WriteString(early, getQuick+"\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(early), nil)
	if err != nil || resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Retry-After") == "" {
		t.Errorf("one more request gets %v, %v", resp, err)
	}
	if counts := n.Counts(); len(counts) != 1 || counts[0].Cause != api.CauseNode {
		t.Errorf("the refusals count as %+v", counts)
	}
	if got := status(n.raw(2, getQuick+"\r\n")); got != http.StatusOK {
		t.Errorf("another client gets %d", got)
	}
	n.stop()
	n.awaitEmptyBudget(t)
}

func TestConnectionBeyondTheBudget(t *testing.T) {
	n, _ := crowdedNode(t)
	release := n.useShare("", "127.0.0.1")
	if got := untilClosed(t, n.raw(1, getQuick+"\r\n")); got != "" {
		t.Errorf("got %q", got)
	}
	release()
	n.awaitEmptyBudget(t)
}

func TestClientsOfAProxyHaveTheirOwnShares(t *testing.T) {
	n, _ := crowdedNode(t)
	n.sites("s", "a.test:80,http", trustsLocalhost)
	n.useShare("s", "192.0.2.1")
	n.want("503 503 Service Unavailable", "http://a.test/quick", "X-Forwarded-For", "192.0.2.1")
	n.want("200 ", "http://a.test/quick", "X-Forwarded-For", "192.0.2.2")
}

func TestIdleConnectionsMakeRoom(t *testing.T) {
	n, _ := crowdedNode(t)
	const silent = 40
	for range silent {
		n.raw(1, "")
	}
	polltest.Within(t, patience, "the connections are admitted", func() bool { return n.Connections() == silent })
	for n.cfg.Budget.Lack(budget.Claim{Bytes: connCost}) == "" {
		n.cfg.Budget.Charge(budget.Claim{Service: "other", Bytes: 1 << 10})
	}
	if got := status(n.raw(2, getQuick+"\r\n")); got != http.StatusOK || n.Connections() > silent {
		t.Errorf("got %d, with %d connections", got, n.Connections())
	}
}

// Visitors who have left their connections open do not keep new ones out, even if each has only one.
func TestIdleVisitorsMakeRoom(t *testing.T) {
	const visitors = 120 // their connections alone would exceed the budget
	n := newNodeWithin(t, visitors*connCost)
	n.sites("s", "a.test:80,http")
	n.task("s", "t", func(http.ResponseWriter, *http.Request) {})
	for i := range visitors {
		if got := status(n.raw(byte(2+i), getQuick+"\r\n")); got != http.StatusOK {
			t.Fatalf("visitor %d gets %d", i, got)
		}
	}
	if state := n.cfg.Budget.State(); state.Refusing {
		t.Errorf("the budget reports %+v", state.Shortages)
	}
}

// The WebSockets of one service, with their connections, leave room for another.
func TestFullServiceLeavesRoom(t *testing.T) {
	n := newNodeWithin(t, smallBudget)
	n.sites("s", "a.test:80,http")
	n.rawTask(func(c net.Conn, _ *http.Request) bool {
		_, _ = io.WriteString(c, switched)
		<-t.Context().Done()
		return false
	})
	n.sites("other", "b.test:80,http")
	var served atomic.Int64
	n.task("other", "u", func(_ http.ResponseWriter, r *http.Request) {
		served.Add(1)
		<-r.Context().Done()
	})
	tunnels := 0
	for status(n.raw(byte(2+tunnels%190), upgrade)) == http.StatusSwitchingProtocols {
		tunnels++
	}
	if cost := smallBudget / tunnels; cost > 100<<10 || cost < connCost+tunnelCost {
		t.Errorf("%d tunnels fit", tunnels)
	}
	for visitor := range int64(6) {
		n.raw(byte(200+visitor), "GET / HTTP/1.1\r\nHost: b.test\r\n\r\n")
		polltest.Within(t, patience, "the other service's visitor is served", func() bool {
			return served.Load() > visitor
		})
	}
	if s := n.cfg.Budget.State().Shortages; len(s) != 1 || s[0].Service != "s" || s[0].Cause != budget.NoMemory {
		t.Errorf("the budget reports %+v", s)
	}
	n.stop()
	n.awaitEmptyBudget(t)
}

// clientHello returns the first bytes of a client of a host.
func clientHello(host string) []byte {
	client, server := net.Pipe()
	defer server.Close()
	go func() { _ = tls.Client(client, &tls.Config{ServerName: host}).Handshake() }()
	hello := make([]byte, maxRecord)
	n, _ := server.Read(hello)
	return hello[:n]
}

// A node without keys tells the services apart by the names in their clients' handshakes.
func TestPassedStreamsHaveShares(t *testing.T) {
	n := newNodeWithin(t, smallBudget)
	n.sites("s", "a.test:80")
	n.sites("other", "*.b.test:80")
	n.mu.Lock()
	n.echoing = true
	n.mu.Unlock()
	passes := func(from int, hello []byte) bool {
		c, err := n.connect(byte(from), n.https)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(patience))
		for piece := range slices.Chunk(hello, len(hello)/2+1) {
			_, _ = c.Write(piece)
			if _, err := io.ReadFull(c, make([]byte, len(piece))); err != nil {
				return false
			}
		}
		return true
	}
	streams := 0
	for hello := clientHello("A.test"); passes(2+streams%250, hello); {
		streams++
	}
	if cost := smallBudget / streams; cost > 100<<10 || cost < connCost+passedCost {
		t.Errorf("%d streams fit", streams)
	}
	if !passes(255, clientHello("www.b.test")) {
		t.Error("another service's client is refused")
	}
	if s := n.cfg.Budget.State().Shortages; len(s) != 1 || s[0].Service != "s" {
		t.Errorf("the budget reports %+v", s)
	}
	n.stop()
	n.awaitEmptyBudget(t)
}

func TestBusyNodeOfTheTask(t *testing.T) {
	n, _ := crowdedNode(t)
	n.cfg.Dial = func(context.Context, netip.Addr, netip.AddrPort) (net.Conn, error) { return nil, budget.ErrExhausted }
	resp := n.get("GET", "http://a.test/quick")
	defer resp.Body.Close()
	if got := summary(resp, "Retry-After"); got != "503|"+retryAfter {
		t.Errorf("got %s", got)
	}
}

// Streams that wait for their clients cost no window, however much else their connection carries.
func TestQuietUploadsAreCheap(t *testing.T) {
	const streams = 12
	n := newNodeWithin(t, streams*streamWindow/2)
	n.client = n.newClient(true)
	n.sites("s", "a.test:80")
	var open atomic.Int64
	n.task("s", "t", func(_ http.ResponseWriter, r *http.Request) {
		r.Body.Read(make([]byte, 1))
		open.Add(1)
		io.Copy(io.Discard, r.Body)
	})
	n.want("200 ", "https://a.test/")
	answers := make(chan string, streams)
	var ends []io.Closer
	for range streams {
		rest, end := io.Pipe()
		ends = append(ends, end)
		go func() { answers <- n.do("POST", "https://a.test/", io.MultiReader(strings.NewReader("x"), rest)) }()
	}
	polltest.Within(t, patience, "the streams are open", func() bool { return open.Load() == 1+streams })
	if got := n.do("POST", "https://a.test/", bytes.NewReader(make([]byte, streams*streamWindow))); got != "200 " {
		t.Errorf("an upload beside them gets %q", got)
	}
	for _, end := range ends {
		end.Close()
	}
	for range streams {
		if got := <-answers; got != "200 " {
			t.Errorf("a stream gets %q", got)
		}
	}
	n.stop()
	n.awaitEmptyBudget(t)
}

func TestWideWindows(t *testing.T) {
	other := netip.MustParseAddr("100.127.0.2")
	const requests = 20
	for name, tc := range map[string]struct {
		node     netip.Addr
		distance time.Duration
		budget   int64
		want     int
	}{
		"a local task":   {budget: 1 << 30, want: maxNearWide},
		"a near node":    {other, time.Millisecond, 1 << 30, maxNearWide},
		"a far node":     {other, 40 * time.Millisecond, 1 << 30, requests},
		"a small budget": {other, 40 * time.Millisecond, 64 << 20, 5},
	} {
		cfg := &Config{Budget: budget.New(tc.budget), Distance: func(netip.Addr) time.Duration { return tc.distance }}
		to, got := &task{node: tc.node, cfg: cfg}, 0
		ctx, cancel := context.WithCancel(t.Context())
		for range requests {
			if to.takeWideWindow(ctx) {
				got++
			}
		}
		cancel()
		if got != tc.want {
			t.Errorf("%s: %d requests have a wide window, want %d", name, got, tc.want)
		}
		polltest.Within(t, patience, "the windows are given back", func() bool {
			return cfg.Budget.State().Used == 0 && to.wide.Load() == 0
		})
	}
}

func TestRelayBuffer(t *testing.T) {
	for name, tc := range map[string]struct {
		writing, written int64
		took             time.Duration
		want             int
	}{
		"few slow clients":      {crowd - 1, 0, 0, copyBuffer},
		"a crowd":               {crowd, fastBytes - 1, 0, smallBuffer},
		"a fast client in it":   {crowd, fastBytes, -time.Hour, copyBuffer},
		"a slow one, after all": {crowd, fastBytes, fastTime, smallBuffer},
	} {
		e := &exchange{server: new(Server), began: time.Now().Add(-tc.took)}
		var b relayBuffer
		b.next(e)
		e.server.writing.Store(tc.writing)
		e.written = tc.written
		if got := len(b.next(e)); got != tc.want || (b.large != nil && b.small != nil) {
			t.Errorf("%s: a buffer of %d bytes, want only one of %d", name, got, tc.want)
		}
		b.release()
	}
}
