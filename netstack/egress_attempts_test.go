package netstack

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

func (s *attempts) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byID)
}

func (s *attempts) setGrace(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.grace = d
}

// attemptID turns a name such as "ax1" into an ID: task a, destination x, source port 1.
func attemptID(name string) stack.TransportEndpointID {
	return stack.TransportEndpointID{
		Remote: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 1, 0, name[0]}), uint16(name[2])),
		Local:  netip.AddrPortFrom(netip.AddrFrom4([4]byte{203, 0, 113, name[1]}), 80),
	}
}

func TestAttempts(t *testing.T) {
	for _, tc := range []struct {
		name     string
		waiting  []string // from the oldest on
		answered string   // its destination has accepted
		young    bool
		next     string
		want     admission
		victims  []string
	}{
		{name: "a repeated SYN", waiting: []string{"ax1", "ax2"}, next: "ax1", want: repeated},
		{name: "another destination", waiting: []string{"ax1", "ax2"}, young: true, next: "ay3"},
		{name: "a burst", waiting: []string{"ax1", "ax2"}, young: true, next: "ax3", want: noRoom},
		{name: "a full destination", waiting: []string{"ay1", "ax2", "ax3"}, next: "ax4", victims: []string{"ax2"}},
		{name: "a full task", waiting: []string{"bx1", "ax1", "ay2", "ay3"}, next: "az4", victims: []string{"ax1"}},
		{name: "a full node", waiting: []string{"bx1", "ax1", "ay2", "ay3"}, next: "cx1", victims: []string{"bx1"}},
		{name: "a handshake", waiting: []string{"ax1", "ax2"}, answered: "ax1", next: "ax3", victims: []string{"ax2"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newAttempts(attemptLimits{2, 3, 4})
			s.setGrace(0)
			if tc.young {
				s.setGrace(time.Hour)
			}
			var cancelled []string
			for _, name := range tc.waiting {
				if got := s.admit(attemptID(name)); got != admitted {
					t.Fatalf("%s: %d", name, got)
				}
				s.beginDial(attemptID(name), func() { cancelled = append(cancelled, name) })
			}
			if tc.answered != "" {
				s.endDial(attemptID(tc.answered))
			}
			got := s.admit(attemptID(tc.next))
			if got != tc.want || !slices.Equal(cancelled, tc.victims) {
				t.Errorf("got %d and cancelled %v, want %d and %v", got, cancelled, tc.want, tc.victims)
			}

			if got == admitted {
				s.release(attemptID(tc.next))
			}
			for _, name := range tc.waiting {
				if name != tc.answered && s.endDial(attemptID(name)) != slices.Contains(tc.victims, name) {
					t.Errorf("%s is wrong about being displaced", name)
				}
				s.release(attemptID(name))
			}
			if len(s.byID)+len(s.groups) != 0 {
				t.Errorf("%d attempts and %d groups are left", len(s.byID), len(s.groups))
			}
		})
	}
}

// silentEgress does not answer for 198.51.100.0/24.
type silentEgress struct {
	*fakeEgress
	waiting atomic.Int32
}

func (o *silentEgress) DialContext(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	if !netip.MustParsePrefix("198.51.100.0/24").Contains(to.Addr()) {
		return o.fakeEgress.DialContext(ctx, network, to)
	}
	o.waiting.Add(1)
	defer o.waiting.Add(-1)
	<-ctx.Done()
	return nil, ctx.Err()
}

// Attempts that a task has given up keep neither it nor other tasks from healthy hosts.
func TestEgressFloodIsBounded(t *testing.T) {
	for _, tc := range []struct {
		name           string
		hosts, waiting int
	}{
		{"one silent host", 1, maxDestinationAttempts},
		{"many silent hosts", 100, maxTaskAttempts},
	} {
		t.Run(tc.name, func(t *testing.T) {
			out := &silentEgress{fakeEgress: newFakeEgress(t)}
			w := newTestWorld(t)
			n := w.node("100.127.0.1", func(c *Config) { c.Egress = out })
			flooder, other := w.task(n, "10.1.0.10"), w.task(n, "10.1.0.11")
			n.set(&Tables{Networks: []Network{w.testNetwork(n.self)}})
			attempts := n.proxy.live.Load().egress.attempts
			attempts.setGrace(time.Hour)
			for i := range maxTaskAttempts + 64 {
				from, to := fmt.Sprint("10.1.0.10:", 1000+i), fmt.Sprintf("198.51.100.%d:80", 1+i%tc.hosts)
				n.inject(netstacktest.Segment(from, to, 1, 0, packet.SYN, nil))
			}
			if got := attempts.count(); got != tc.waiting {
				t.Fatalf("%d attempts are under way, want %d", got, tc.waiting)
			}
			polltest.Until(t, "they all dial", func() bool { return int(out.waiting.Load()) == tc.waiting })

			attempts.setGrace(0)
			for _, task := range []*testTask{other, flooder} {
				c, err := task.dial(t.Context(), "203.0.113.9:80")
				if err != nil {
					t.Fatalf("%s: %v", task.addr, err)
				}
				c.abort()
			}
			if got := int(out.waiting.Load()); got < tc.waiting-1 {
				t.Errorf("the healthy host was reached only when %d attempts were left", got)
			}
		})
	}
}
