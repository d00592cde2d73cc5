package mesh

import (
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	wg "golang.zx2c4.com/wireguard/device"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// The scenarios of this file run on the clock of package synctest, so their times do not depend on the machine.

// pair is two nodes with the relays "one" and "two".
type pair struct {
	*testing.T
	relays  *testRelays
	network *meshtest.Network
	n       []*node
}

// scenario runs a test with a pair that does not run yet.
func scenario(t *testing.T, name string, test func(p *pair), nats ...*meshtest.NAT) {
	t.Run(name, func(t *testing.T) {
		bubbletest.Test(t, func(t *testing.T) {
			p := &pair{T: t, relays: newTestRelays(t, "one", "two")}
			p.network, p.n = relayedNodes(t, p.relays, nats...)
			test(p)
		})
	})
}

// udp sets from which of the two nodes UDP passes.
func (p *pair) udp(first, second bool) {
	p.network.Filter(func(from, _ netip.AddrPort, _ []byte) bool {
		return map[bool]bool{true: first, false: second}[from == p.n[0].cfg.Listen]
	})
}

// talk sends a request every 10 ms for some time, and returns the longest time without an answer.
func (p *pair) talk(d time.Duration) (silence time.Duration) {
	a, b := p.n[0], p.n[1]
	tick, last := time.Tick(10*time.Millisecond), time.Now()
	for end := time.After(d); ; {
		select {
		case <-tick:
			a.tun.Outbound <- udp4(a.addr, b.addr, "request")
		case <-b.tun.Inbound:
			b.tun.Outbound <- udp4(b.addr, a.addr, "answer")
		case <-a.tun.Inbound:
			silence, last = max(silence, time.Since(last)), time.Now()
		case <-end:
			return max(silence, time.Since(last))
		}
	}
}

// want talks for some time, with at most some silence. Then both nodes must use one of relays, where "" is direct.
func (p *pair) want(what string, d, silence time.Duration, relays ...string) {
	p.Helper()
	if got := p.talk(d); got > silence {
		p.Errorf("%s: no answer for %v, want at most %v", what, got, silence)
	}
	for i, n := range p.n {
		if got := p.status(i).Relay; !slices.Contains(relays, got) {
			p.Fatalf("%s: node %d uses %q, want one of %q\n%s", what, i, got, relays, n.log)
		}
	}
}

// status returns what a node knows of the other.
func (p *pair) status(i int) PeerStatus {
	all := p.n[i].Peers()
	return all[slices.IndexFunc(all, func(s PeerStatus) bool { return s.Key == p.n[1-i].key.Public() })]
}

// idle lets time pass without packets.
func (p *pair) idle(d time.Duration) {
	for end := time.After(d); ; {
		select {
		case <-p.n[0].tun.Inbound:
		case <-p.n[1].tun.Inbound:
		case <-end:
			return
		}
	}
}

func (p *pair) changes() uint64 { return p.n[0].pathNet.changes.Load() }

// meetWatched is meet, with two more nodes that have open ports and tell the pair how they see it.
func (p *pair) meetWatched() {
	var open []Peer
	for i := 3; i <= 4; i++ {
		at := netip.MustParseAddrPort(fmt.Sprintf("192.0.2.%d:51820", i))
		n := newNode(p.T, i, at, p.network.Bind(at))
		must(p.T, n.SetPeers([]Peer{p.n[0].peer(netip.AddrPort{}), p.n[1].peer(netip.AddrPort{})}))
		n.run(p.T)
		open = append(open, n.peer(at))
	}
	meet(p.T, p.n, open...)
}

func twoNATs(symmetric bool) []*meshtest.NAT {
	return []*meshtest.NAT{
		{Public: netip.MustParseAddr("192.0.2.1"), Symmetric: symmetric},
		{Public: netip.MustParseAddr("192.0.2.2"), Symmetric: symmetric},
	}
}

// The limits of a silence: none at all, and the second retransmission of TCP.
const seamless, brief = 15 * time.Millisecond, 600 * time.Millisecond

func TestFailover(t *testing.T) {
	for name, udp := range map[string][2]bool{"both ways": {}, "there": {false, true}, "back": {true, false}} {
		scenario(t, "no UDP "+name, func(p *pair) {
			p.udp(udp[0], udp[1])
			meet(p.T, p.n)
			p.want("from the start", 5*time.Second, time.Second, "one", "two")
			p.udp(true, true)
			p.want("UDP opens", 10*time.Second, seamless, "")
			p.udp(udp[0], udp[1])
			p.want("UDP closes", 2*time.Second, brief, "one", "two")
			p.want("UDP stays closed", time.Minute, seamless, "one", "two")
			p.idle(5 * time.Minute)
			p.want("after a pause", time.Second, seamless, "one", "two")
		})
	}
	for name, end := range map[string]func(*testRelays, string){
		"is killed":    (*testRelays).kill,
		"falls silent": (*testRelays).mute,
	} {
		scenario(t, "the relay "+name, func(p *pair) {
			p.udp(false, false)
			p.relays.servers["one"].SetLeading(true)
			meet(p.T, p.n)
			p.want("the leader is spared", 2*time.Second, brief, "two")
			end(p.relays, "two")
			p.want("the leader is all there is", 2*time.Second, brief, "one")
		})
	}
	scenario(t, "no path at all", func(p *pair) {
		meet(p.T, p.n)
		p.want("at first", 2*time.Second, brief, "")
		p.udp(false, false)
		p.relays.mute("one")
		p.relays.mute("two")
		before := p.changes()
		p.talk(4 * time.Second)
		if p.n[0].Reachable(p.n[1].addr) || p.changes() != before {
			p.Error("the peer counts as reachable, or the path was left for one that does not answer either")
		}
		p.idle(12 * time.Second)
		if !slices.Equal(p.n[0].Unreached(), []string{"node1"}) {
			p.Errorf("unreached: %v", p.n[0].Unreached())
		}
		p.udp(true, true)
		p.idle(3 * time.Second)
		if !p.n[0].Reachable(p.n[1].addr) || len(p.n[0].Unreached()) > 0 {
			p.Error("a peer that gets no new flows is not found again")
		}
	})
}

func TestNATs(t *testing.T) {
	for kind, relays := range map[NAT][]string{NATCone: {""}, NATSymmetric: {"one", "two"}} {
		nats := twoNATs(kind == NATSymmetric)
		scenario(t, kind.String(), func(p *pair) {
			p.network.Faults(meshtest.Faults{Drop: 0.005, Reorder: 0.1, Duplicate: 0.05, Seed: 1})
			p.meetWatched()
			p.want("at first", 20*time.Second, brief, relays...)
			own, its := p.n[0].NAT(), p.status(0).NAT
			if own != kind || its != kind {
				p.Errorf("the NATs count as %q and %q", own, its)
			}
			nats[0].Forget()
			nats[1].Forget()
			p.want("the NATs forget", 20*time.Second, brief, relays...)
		}, nats...)
	}
}

func TestPathQuality(t *testing.T) {
	scenario(t, "much loss", func(p *pair) {
		meet(p.T, p.n)
		p.want("at first", 2*time.Second, brief, "")
		p.network.Faults(meshtest.Faults{Drop: 0.2, Seed: 1})
		before := p.changes()
		p.talk(3 * time.Minute)
		first := p.changes() - before
		p.talk(3 * time.Minute)
		if second := p.changes() - before - first; first < 3 || first > 15 || second > 3 {
			p.Errorf("the path has changed %d times, and then %d times: want less and less often", first, second)
		}
		p.network.Faults(meshtest.Faults{})
		p.idle(lastPenalty)
		p.want("no more loss", lastSearch+time.Second, seamless, "")
	})
	scenario(t, "little loss, far away", func(p *pair) {
		p.network.Delay(150 * time.Millisecond)
		meet(p.T, p.n)
		p.want("at first", 5*time.Second, time.Second, "")
		p.network.Faults(meshtest.Faults{Drop: 0.01, Reorder: 0.2, Seed: 1})
		before := p.changes()
		p.want("with loss", time.Minute, brief, "")
		if p.changes() != before {
			p.Errorf("the path has changed %d times", p.changes()-before)
		}
	})
	scenario(t, "only small datagrams", func(p *pair) {
		p.udp(false, false)
		meet(p.T, p.n)
		p.talk(time.Second)
		p.network.Filter(func(_, _ netip.AddrPort, b []byte) bool { return len(b) < 1000 })
		p.want("UDP opens", 20*time.Second, seamless, "one", "two")
	})
	scenario(t, "measured", func(p *pair) {
		p.network.Delay(4 * time.Millisecond)
		meet(p.T, p.n)
		p.want("at first", 3*time.Second, brief, "")
		p.idle(3 * time.Second)
		pings := 0
		p.network.Filter(func(from, _ netip.AddrPort, b []byte) bool {
			if from != p.n[0].cfg.Listen || len(b) > 100 {
				return len(b) <= 1312+wg.MessageTransportSize
			}
			pings++
			return pings%10 != 0
		})
		want := Measurement{Sent: 50, Answered: 45, RTT: 8 * time.Millisecond, MTU: 1312}
		if got := p.n[0].Measure(p.Context(), p.n[1].key.Public()); got != want {
			p.Errorf("got %+v, want %+v", got, want)
		}
	})
	nat := twoNATs(false)[0]
	scenario(t, "a nearer address", func(p *pair) {
		far := netip.MustParseAddrPort("198.51.100.1:51820")
		p.network.Detour(far, p.n[1].cfg.Listen, 20*time.Millisecond)
		must(p.T, p.n[0].SetPeers([]Peer{p.n[1].peer(far)}))
		must(p.T, p.n[1].SetPeers([]Peer{p.n[0].peer(netip.AddrPort{})}))
		p.n[1].run(p.T)
		p.n[0].run(p.T)
		p.idle(time.Second)
		if p.status(0).Endpoint != far {
			p.Fatalf("at first: %+v", p.status(0))
		}
		p.want("in use", 5*time.Second, brief, "")
		if p.status(0).Endpoint != p.n[1].cfg.Listen {
			p.Errorf("in use: %+v", p.status(0))
		}
	}, nat, nat)
}

// An idle pair has a session all the time, and keepalives only if a NAT is in the way.
func TestKeepalives(t *testing.T) {
	for name, nats := range map[string][]*meshtest.NAT{"open": nil, "NAT": twoNATs(false)[:1]} {
		scenario(t, name, func(p *pair) {
			meet(p.T, p.n)
			p.want("at first", 3*time.Second, brief, "")
			var pause atomic.Int64
			last := time.Now()
			p.network.Filter(func(_, _ netip.AddrPort, _ []byte) bool {
				pause.Store(max(pause.Load(), int64(time.Since(last))))
				last = time.Now()
				return true
			})
			for range 600 {
				p.idle(time.Second)
				if !p.n[0].Reachable(p.n[1].addr) || !p.n[1].Reachable(p.n[0].addr) {
					p.Fatal("an idle peer counts as unreachable")
				}
			}
			if d := time.Duration(pause.Load()); (nats == nil && d < 2*time.Minute) || (nats != nil && d > keepalive) {
				p.Errorf("the longest pause between datagrams is %v", d)
			}
		}, nats...)
	}
}

// A member that names a stranger's address as its own, however often, makes a node send only a few small pings there.
func TestCandidatesAmplifyNothing(t *testing.T) {
	scenario(t, "flood", func(p *pair) {
		meet(p.T, p.n)
		p.want("at first", 3*time.Second, brief, "")
		stranger := netip.MustParseAddrPort("198.51.100.1:53")
		_, _, err := p.network.Bind(stranger).Open(0)
		must(p.T, err)
		var bytes atomic.Int64
		p.network.Filter(func(_, to netip.AddrPort, b []byte) bool {
			if to == stranger {
				bytes.Add(int64(len(b)))
			}
			return true
		})
		liar := p.n[0].paths[p.n[1].key.Public()]
		for range 1000 {
			liar.control(candidates{stranger}.encode(), liar.active.Load().to)
			p.idle(10 * time.Millisecond)
		}
		if got := bytes.Load(); got == 0 || got > 4000 {
			p.Errorf("the stranger got %d bytes in ten seconds", got)
		}
	})
}
