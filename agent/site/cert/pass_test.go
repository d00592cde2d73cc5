package cert

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/tcpconn"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func listen(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func pipe(to io.Writer, from net.Conn) error {
	_, err := io.Copy(to, from)
	return err
}

// TestPassOn: of three holders one hangs, and one has no keys yet.
func TestPassOn(t *testing.T) {
	s, ids := newSwarm(t), []string{"hangs", "late", "holder"}
	nodes, mesh := map[string]state.AssignedNode{}, map[netip.Addr]net.Listener{}
	for i, id := range ids {
		addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})
		nodes[id], mesh[addr] = state.AssignedNode{Mesh: state.MeshIdentity{Addr: addr}}, listen(t)
	}
	keyring := func(id string, holders ...string) *Keyring {
		c := s.keyringConfig(id)
		c.Nodes = func() map[string]state.AssignedNode { return nodes }
		c.Dial = func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", mesh[to.Addr()].Addr().String())
		}
		k := NewKeyring(c)
		k.apply(news{Public: public{Holders: holders}})
		return k
	}
	defer keyring("late").Passed(mesh[nodes["late"].Mesh.Addr]).Close()
	holder := keyring("holder", ids...)
	passed := holder.Passed(mesh[nodes["holder"].Mesh.Addr])
	defer passed.Close()

	front, worker := listen(t), keyring("worker", ids...)
	worker.answered.Store(new(nodes["hangs"].Mesh.Addr))
	client := must(net.Dial("tcp", front.Addr().String()))
	defer client.Close()
	accepted := must(front.Accept())
	if holder.PassOn(accepted, pipe) {
		t.Fatal("a holder passes a stream on")
	}
	ended := make(chan bool)
	go func() { ended <- worker.PassOn(accepted, pipe) }()
	must(io.WriteString(client, "hello"))
	_ = client.(*net.TCPConn).CloseWrite()
	stream := must(passed.Accept()).(*passedConn)
	if got := must(io.ReadAll(stream)); string(got) != "hello" ||
		stream.RemoteAddr().String() != client.LocalAddr().String() || stream.Leaving() {
		t.Errorf("%q from %s, leaving: %v", got, stream.RemoteAddr(), stream.Leaving())
	}

	background(t, keyring("worker", "holder").Announce)
	polltest.Until(t, "the stream of the replaced agent is leaving", stream.Leaving)

	must(io.WriteString(stream, "bye"))
	_ = stream.Close()
	if got := must(io.ReadAll(client)); string(got) != "bye" || !<-ended {
		t.Errorf("the client has read %q", got)
	}

	alone := keyring("worker")
	alone.Close()
	if !alone.PassOn(accepted, pipe) || alone.Available() {
		t.Error("a worker without a holder answers a handshake itself")
	}
}

// A reset passes a stream in both directions, after the data, and the holder's keepalives reach the client.
func TestPassOnReset(t *testing.T) {
	for _, fromClient := range []bool{true, false} {
		front, back, c := listen(t), listen(t), newSwarm(t).keyringConfig("worker")
		c.Nodes = func() map[string]state.AssignedNode {
			return map[string]state.AssignedNode{"holder": {Mesh: state.MeshIdentity{Addr: netip.IPv6Loopback()}}}
		}
		c.Dial = func(context.Context, netip.AddrPort) (net.Conn, error) {
			return net.Dial("tcp", back.Addr().String())
		}
		var relayed atomic.Bool
		c.RelayKeepalives = func(_, _ net.Conn) func() { return func() { relayed.Store(true) } }
		k := NewKeyring(c)
		k.apply(news{Public: public{Holders: []string{"holder"}}})
		client, accepted, ended := must(net.Dial("tcp", front.Addr().String())), must(front.Accept()), make(chan bool)
		go func() { ended <- k.PassOn(accepted, pipe) }()
		holder := must(back.Accept())
		_, _, _ = readHead(holder)
		must(holder.Write([]byte{1, 2}))
		must(client.Read([]byte{0}))
		from, to := holder, client
		if fromClient {
			from, to = client, holder
		}
		must(io.WriteString(from, "last words"))
		tcpconn.Reset(from)
		_ = to.SetDeadline(time.Now().Add(time.Minute))
		if got, err := io.ReadAll(to); string(got) != "last words" || !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("from the client: %t: got %q, and then %v", fromClient, got, err)
		}
		_ = to.Close()
		<-ended
		if !relayed.Load() {
			t.Error("no keepalives were relayed")
		}
	}
}

func TestHeadlessStreamsAreLimited(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var l passedListener
		var ended atomic.Int32
		for range maxHeadless + 1 {
			_, silent := net.Pipe()
			go func() {
				l.admit(t.Context(), silent, true)
				ended.Add(1)
			}()
		}
		<-time.After(passTimeout / 2)
		if got := ended.Load(); got != 1 {
			t.Errorf("%d streams were refused", got)
		}
	})
}

// TestLostHolder: its streams end, and new ones are refused without a wait, although no leader calls it down.
func TestLostHolder(t *testing.T) {
	c := newSwarm(t).keyringConfig("worker")
	bubbletest.Test(t, func(t *testing.T) {
		var lost, upgrading atomic.Bool
		c.Nodes = func() map[string]state.AssignedNode {
			return map[string]state.AssignedNode{"holder": {Mesh: state.MeshIdentity{Addr: netip.IPv6Loopback()}}}
		}
		c.Answers = func(netip.Addr) bool { return !lost.Load() }
		c.Dial = func(context.Context, netip.AddrPort) (net.Conn, error) {
			if upgrading.Load() {
				return nil, net.ErrClosed
			}
			near, far := net.Pipe()
			go func() { _, _, _ = readHead(far); _, _ = far.Write([]byte{1}); _, _ = io.Copy(far, far) }()
			return near, nil
		}
		k := NewKeyring(c)
		k.apply(news{Public: public{Holders: []string{"holder"}}})
		client, accepted := net.Pipe()
		upgrading.Store(true)
		time.AfterFunc(3*time.Second, func() { upgrading.Store(false) })
		go k.PassOn(accepted, pipe)
		<-time.After(time.Hour)
		_ = client.SetDeadline(time.Now().Add(2 * watchEvery))
		must(client.Write([]byte{1}))
		must(client.Read([]byte{0}))
		if !k.Available() {
			t.Error("the holder is not available")
		}

		lost.Store(true)
		if _, err := client.Read([]byte{0}); err != io.EOF {
			t.Errorf("the stream to a lost holder: %v", err)
		}
		if began := time.Now(); !k.PassOn(accepted, pipe) || time.Since(began) > 0 || k.Available() {
			t.Errorf("the next client has waited for %s; available: %v", time.Since(began), k.Available())
		}
	})
}

func TestCertificateOfWildcard(t *testing.T) {
	a, pairs := must(authorityAt(nil, "swarm", time.Now())), map[string]pair{}
	for _, host := range []string{"*.shop.test", "own.shop.test"} {
		chain, key, _ := sign(a, &state.Certificate{Host: host}, time.Now())
		pairs[host] = pair{Chain: chain, Key: key}
	}
	k := NewKeyring(newSwarm(t).keyringConfig("holder"))
	k.apply(news{Set: pairs})
	for name, want := range map[string]string{
		"A.shop.test": "*.shop.test", "*.shop.test": "*.shop.test", "own.shop.test": "own.shop.test",
		"shop.test": "", "a.b.shop.test": "", ".shop.test": "", "": "",
	} {
		got := ""
		if cert := served(k, name); cert != nil {
			got = leafOf(encodeChain(cert.Certificate...)).DNSNames[0]
		}
		if got != want {
			t.Errorf("%q gets the certificate of %q", name, got)
		}
	}
}

// TestSlowHolderIsAskedOnce, while one that refuses is asked again and again.
func TestSlowHolderIsAskedOnce(t *testing.T) {
	slow, refuses := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	var waiting, refused atomic.Int32
	c := newSwarm(t).keyringConfig("worker")
	c.Nodes = func() map[string]state.AssignedNode {
		return map[string]state.AssignedNode{
			"slow": {Mesh: state.MeshIdentity{Addr: slow}}, "refuses": {Mesh: state.MeshIdentity{Addr: refuses}},
		}
	}
	c.Dial = func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
		if to.Addr() == slow {
			waiting.Add(1)
			<-ctx.Done()
		} else {
			refused.Add(1)
		}
		return nil, net.ErrClosed
	}
	k := NewKeyring(c)
	k.apply(news{Public: public{Holders: []string{"slow", "refuses"}}})
	stop := background(t, func(context.Context) { k.findHolder(netip.AddrPort{}) })
	polltest.Until(t, "the third round", func() bool { return refused.Load() >= 3 })
	k.Close()
	stop()
	if waiting.Load() != 1 {
		t.Errorf("it was asked %d times", waiting.Load())
	}
}

// addressed is a client with any address.
type addressed struct {
	net.Conn
	addr   string
	isTask bool
}

func (c addressed) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.addr))
}

func (c addressed) FromTask() bool { return c.isTask }

func TestHolderLearnsOfTasks(t *testing.T) {
	for client, want := range map[addressed]string{
		{addr: "10.0.0.2:5000"}:                "10.0.0.2:5000",
		{addr: "10.0.0.2:5000", isTask: true}:  "10.0.0.2:5000",
		{addr: "[fd00::2]:5000", isTask: true}: "[fd00::2]:5000",
		{addr: "[fe80::1%task]:5000"}:          "[fe80::1]:5000",
	} {
		addr := must(passedAddr(client).MarshalBinary())
		_, read, err := readHead(bytes.NewReader(slices.Concat(make([]byte, 8), []byte{byte(len(addr))}, addr)))
		stream := &passedConn{client: read}
		if err != nil || stream.RemoteAddr().String() != want || stream.FromTask() != client.isTask {
			t.Errorf("%+v arrives as %s: %v", client, read, err)
		}
	}
}

func FuzzReadHead(f *testing.F) {
	for _, client := range []string{"192.0.2.1:5000", "[fe80::1%\"zone\"]:443"} {
		addr := must(netip.MustParseAddrPort(client).MarshalBinary())
		f.Add(slices.Concat(make([]byte, 8), []byte{byte(len(addr))}, addr))
	}
	f.Add(make([]byte, 9))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, client, err := readHead(bytes.NewReader(data))
		remote := (&passedConn{client: client}).RemoteAddr().(*net.TCPAddr)
		if err == nil && (!client.IsValid() || remote.Zone != "") {
			t.Errorf("accepted %q", client)
		}
	})
}
