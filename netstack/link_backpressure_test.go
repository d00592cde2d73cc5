package netstack

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// TestStackWaitsForReader: while a packet of the task is unread, the stack sends it only a few segments.
func TestStackWaitsForReader(t *testing.T) {
	const burst = 10 * writesAhead
	for name, tc := range map[string]struct {
		unread  bool
		flags   uint8
		limited bool
	}{
		"the reader is behind":     {true, packet.SYN, true},
		"there is nothing to read": {false, packet.SYN, false},
		"resets":                   {true, packet.RST, false},
	} {
		t.Run(name, func(t *testing.T) {
			f, l, task := unreadLink(t)
			l.pressure.patience = time.Hour
			if tc.unread {
				if err := task.Send(netstacktest.Header{}, segmentTo("10.0.16.1:1", packet.ACK)); err != nil {
					t.Fatal(err)
				}
			}
			var sent atomic.Int32
			var writers sync.WaitGroup
			for range burst {
				writers.Go(func() {
					p, _ := packet.Copy(segmentTo("10.0.16.2:80", tc.flags))
					defer p.Release()
					f.fromStack([]packet.Packet{p})
					sent.Add(1)
				})
			}
			if tc.limited {
				polltest.Until(t, "the first segments", func() bool { return sent.Load() >= writesAhead })
				polltest.Until(t, "all writers have come", func() bool { return l.pressure.written.Load() > burst })
				if sent.Load() != writesAhead {
					t.Errorf("%d segments were sent", sent.Load())
				}
				go l.run(t.Context())
			}
			writers.Wait()
		})
	}
}

// An acknowledgement does not wait behind other segments.
func TestAcknowledgementsHaveTheirOwnLine(t *testing.T) {
	f, l, _ := unreadLink(t)
	l.pressure.written.Store(writesAhead)
	l.pressure.others.first.Lock()
	defer l.pressure.others.first.Unlock()
	var sent atomic.Bool
	go func() {
		p, _ := packet.Copy(segmentTo("10.0.16.2:80", packet.ACK))
		defer sent.Store(true)
		defer p.Release()
		f.fromStack([]packet.Packet{p})
	}()
	polltest.Until(t, "it is sent", sent.Load)
}

// A reader that is stuck, perhaps behind the mesh, only slows the stack down.
func TestStackOutwaitsReader(t *testing.T) {
	f, _, task := unreadLink(t)
	if err := task.Send(netstacktest.Header{}, segmentTo("10.0.16.1:1", packet.ACK)); err != nil {
		t.Fatal(err)
	}
	for range 3 * writesAhead {
		p, _ := packet.Copy(segmentTo("10.0.16.2:80", packet.ACK))
		f.fromStack([]packet.Packet{p})
		p.Release()
		if _, _, err := task.Receive(time.Minute); err != nil {
			t.Fatal(err)
		}
	}
}

// unreadLink attaches the task 10.0.16.2 to a fabric that does not run.
func unreadLink(t *testing.T) (*fabric, *Link, *netstacktest.Device) {
	n, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	file, task, err := netstacktest.NewTUN()
	if err != nil {
		t.Fatal(err)
	}
	l, err := n.Attach(LinkConfig{TaskID: "t", NetworkID: "a", Addrs: addrs("10.0.16.2"), Kind: TUN, File: file})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = l.Close(), task.Close() })
	return n.fabric, l, task
}

func segmentTo(to string, flags uint8) []byte {
	return netstacktest.Segment("192.0.2.1:5000", to, 1, 1, flags, nil)
}
