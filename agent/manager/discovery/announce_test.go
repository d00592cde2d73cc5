package discovery

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// A node accepts announcements of the managers' addresses from managers only.
func TestAnnounce(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var manager atomic.Pointer[netip.Addr]
	is := func(addr string) { a := netip.MustParseAddr(addr); manager.Store(&a) }
	is("127.0.0.1")
	announced := make(chan struct{}, 8)
	b := &Listener{
		Listen:    func() (net.Listener, error) { return ln, nil },
		IsManager: func(a netip.Addr) bool { return a == *manager.Load() },
		Announced: func() { announced <- struct{}{} },
		Logger:    slog.New(slog.DiscardHandler),
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- b.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	store := state.New()
	node := func(id, addr string, st swarm.NodeState) state.Op {
		n := &state.Node{ID: id, Status: swarm.NodeStatus{State: st}}
		n.Mesh.Addr = netip.MustParseAddr(addr)
		return state.Op{Action: state.Create, Object: n}
	}
	if err := store.Apply(1, state.Batch{Time: time.Now(), Ops: []state.Op{
		node("self", "100.127.0.1", swarm.NodeStateUnknown), node("ready", "100.127.0.2", swarm.NodeStateReady),
		node("silent", "100.127.0.3", swarm.NodeStateUnknown),
	}}); err != nil {
		t.Fatal(err)
	}
	want := []string{"192.0.2.7:2377", "192.0.2.8:2377"}
	c := &Announcer{
		NodeID:     "self",
		Store:      store,
		HasSession: func(id string) bool { return id == "ready" },
		Managers:   func() []string { return want },
		Term:       func() uint64 { return 7 },
		Dial: func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			if to != netip.MustParseAddrPort("100.127.0.3:2380") {
				t.Errorf("called %s", to)
			}
			return (&net.Dialer{}).DialContext(ctx, "tcp", ln.Addr().String())
		},
		Logger: slog.New(slog.DiscardHandler),
	}
	silent, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	began := time.Now()
	if err := store.Apply(2, state.Batch{Time: began.Add(time.Nanosecond), Ops: []state.Op{
		node("joining", "100.127.0.4", swarm.NodeStateUnknown),
	}}); err != nil {
		t.Fatal(err)
	}
	c.round(ctx, began)
	<-announced
	if addr, term := b.Leader(); addr != want[0] || term != 7 {
		t.Errorf("%s leads in term %d, want %s in term 7", addr, term, want[0])
	}
	if !c.Answered("silent") || c.Answered("joining") {
		t.Error("only the node that was called has answered")
	}
	if got := b.Managers(); !slices.Equal(got, want) {
		t.Errorf("heard of %v", got)
	}

	hear := func(say string) error {
		near, far := net.Pipe()
		defer near.Close()
		go func() { _, _ = near.Write([]byte(say)); near.Close() }()
		return b.receive(from{far, "127.0.0.1:9"})
	}
	for _, bad := range []string{
		"", "[]", `["nowhere"]`, `["192.0.2.9:2377"]`, `{"a":1}`, `["` + strings.Repeat("x", maxAnnouncement),
		`[` + strings.Repeat(`"192.0.2.1:1",`, maxManagers) + `"192.0.2.1:1"]`,
	} {
		if hear(bad) == nil {
			t.Errorf("believed %.40q", bad)
		}
	}
	is("127.0.0.2")
	if err := hear(`["192.0.2.9:2377"]{"Term":8}`); err == nil || !slices.Equal(b.Managers(), want) {
		t.Errorf("a worker's word counts: %v, %v", err, b.Managers())
	}
}

// from is a connection with another remote address.
type from struct {
	net.Conn
	addr string
}

func (f from) RemoteAddr() net.Addr {
	a, _ := net.ResolveTCPAddr("tcp", f.addr)
	return a
}
