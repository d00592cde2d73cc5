package mesh

import (
	"crypto/sha256"
	"net"
	"net/netip"
	"sync"

	"golang.zx2c4.com/wireguard/conn"

	"github.com/meshswarm/meshswarm/mesh/relay"
)

// relayed is the path to a node through a relay.
type relayed struct {
	link *relay.Link
	node string // its ID
}

var _ conn.Endpoint = relayed{}

func (r relayed) ClearSrc()           {}
func (r relayed) SrcToString() string { return "" }
func (r relayed) SrcIP() netip.Addr   { return netip.Addr{} }
func (r relayed) DstToString() string { return r.node + " through " + r.link.Relay }
func (r relayed) DstToBytes() []byte  { return []byte(r.node) }

// DstIP returns an address that stands for the node in WireGuard's rate limiter.
func (r relayed) DstIP() netip.Addr {
	sum := sha256.Sum256([]byte(r.node))
	return netip.AddrFrom16([16]byte(sum[:]))
}

// relayBind is a Bind that also sends and receives through relays.
type relayBind struct {
	conn.Bind
	relays *relay.Client

	mu     sync.Mutex
	closed chan struct{} // nil while not open
}

// Open implements conn.Bind.
func (b *relayBind) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	fns, port, err := b.Bind.Open(port)
	if err != nil {
		return nil, 0, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	closed := make(chan struct{})
	b.closed = closed
	receive := func(bufs [][]byte, sizes []int, eps []conn.Endpoint) (int, error) {
		select {
		case d := <-b.relays.Received():
			for n := 0; ; n++ {
				copy(bufs[n], *d.Data)
				sizes[n], eps[n] = len(*d.Data), relayed{d.Link, d.From}
				d.Release()
				if n+1 == len(bufs) {
					return len(bufs), nil
				}
				select {
				case d = <-b.relays.Received():
				default:
					return n + 1, nil
				}
			}
		case <-closed:
			return 0, net.ErrClosed
		}
	}
	return append(fns, receive), port, nil
}

// Close implements conn.Bind.
func (b *relayBind) Close() error {
	b.mu.Lock()
	if b.closed != nil {
		close(b.closed)
		b.closed = nil
	}
	b.mu.Unlock()
	return b.Bind.Close()
}

// Send implements conn.Bind.
func (b *relayBind) Send(bufs [][]byte, ep conn.Endpoint) error {
	if r, ok := ep.(relayed); ok {
		return r.link.Send(r.node, bufs)
	}
	return b.Bind.Send(bufs, ep)
}
