package device

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	wg "golang.zx2c4.com/wireguard/device"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// TestPassiveKeepalive (paper, 6.5): a side that has got data and has none sends a keepalive after 10 s. Then both are
// silent.
func TestPassiveKeepalive(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.connect()
		a.send("question")
		a.until(15 * time.Second)
		b.send("answer")
		a.until(30 * time.Second)
		a.expectSent("data@11 keepalive@25")
		b.expectSent("data@15")

		a.send("one")
		a.until(35 * time.Second)
		a.send("two")
		a.until(time.Hour)
		a.expectSent("data@30 data@35")
		b.expectSent("keepalive@40")
	})
}

// TestSilence (6.5): either side starts a handshake if its data is unanswered for 15 s.
func TestSilence(t *testing.T) {
	for i, role := range []string{"initiator", "responder"} {
		t.Run(role, func(t *testing.T) {
			inBothRoles(t, func(t *testing.T, a, b *side) {
				a.connect()
				a.losing(everything)
				s := []*side{a, b}[i]
				s.send("one")
				a.until(20 * time.Second)
				s.send("two")
				a.until(30 * time.Second)
				s.expectSent("data@11 data@20 initiation@26")
			})
		})
	}
}

// TestRetries (6.4): a new initiation is made every 5 s and some jitter. After about 90 s the side gives up and drops
// the packets that wait, until there is another.
func TestRetries(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.losing(everything)
		a.send("lost")
		a.until(5 * time.Minute)
		sent := a.take()
		var pauses []time.Duration
		for i, d := range sent[1:] {
			pauses = append(pauses, d.at-sent[i].at)
			if slices.Equal(d.data[initiationBody:][:32], sent[i].data[initiationBody:][:32]) {
				t.Error("an ephemeral key is used again")
			}
		}
		least, most := slices.Min(pauses), slices.Max(pauses)
		if least < 5*time.Second || most > 5334*time.Millisecond || least == most {
			t.Errorf("pauses: %v", pauses)
		}
		// The module counts its attempts instead of the time, and makes two or three more.
		if last := sent[len(sent)-1].at; last < wg.RekeyAttemptTime-6*time.Second || last > 102*time.Second {
			t.Errorf("the last initiation is at %s", last)
		}
		a.losing(nil)
		a.send("new")
		b.expect("new")
	})
}

// TestRetriesGoOn (6.4): each packet restarts the 90 s, but causes no initiation of its own.
func TestRetriesGoOn(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.losing(everything)
		a.send("one", "two")
		a.until(4 * time.Second)
		a.send("three")
		a.expectSent("initiation@0")
		a.until(80 * time.Second)
		a.send("four")
		a.until(150 * time.Second)
		a.losing(nil)
		a.until(156 * time.Second)
		b.expect("one", "two", "three", "four")
	})
}

// TestRekeyAfterSending (6.2): the initiator renews a session when it sends after 120 s; the responder does not.
func TestRekeyAfterSending(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.connect()
		a.until(119 * time.Second)
		a.send("young")
		a.until(121 * time.Second)
		b.send("responder")
		a.until(122 * time.Second)
		a.send("old")
		a.send("new")
		a.expectSent("data@119 data@122 initiation@122 keepalive@122 data@122")
		b.expectSent("data@121 response@122")
		b.expect("young", "old", "new")
	})
}

// TestRekeyAfterReceiving (6.2): the initiator renews a session when it receives after 165 s; the responder does not.
func TestRekeyAfterReceiving(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.connect()
		a.until(164 * time.Second)
		b.send("young")
		a.until(166 * time.Second)
		b.send("old")
		a.expectSent("initiation@166 keepalive@166")
		a.expect("young", "old")
	})
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.connect()
		a.losing(ofKind("initiation"))
		a.until(170 * time.Second)
		a.send("old")
		b.expect("old")
		b.expectSent("")
	})
}

// TestRejectAfterTime (6.2): after 180 s, neither side receives or sends in a session.
func TestRejectAfterTime(t *testing.T) {
	for i, role := range []string{"initiator", "responder"} {
		t.Run(role, func(t *testing.T) {
			inBothRoles(t, func(t *testing.T, a, b *side) {
				a.connect()
				a.losing(everything)
				s := []*side{a, b}[i]
				s.send("in time", "too late")
				sent := s.take()
				a.until(179 * time.Second)
				s.other.inject(sent[0].data)
				a.until(181 * time.Second)
				s.other.inject(sent[1].data)
				s.other.expect("in time")
				s.take()
				s.send("new")
				s.expectSent("initiation@181")
			})
		})
	}
}

// TestErase (6.3): 540 s after the last handshake, no session is left in memory.
func TestErase(t *testing.T) {
	for ours := range 2 {
		bubbletest.Test(t, func(t *testing.T) {
			a, b := newLink(t, ours)
			s := []*side{a, b}[ours]
			a.connect()
			a.until(200 * time.Second)
			a.send("second session")
			for _, step := range []struct {
				at   time.Duration
				want int
			}{{739 * time.Second, 2}, {741 * time.Second, 0}} {
				a.until(step.at)
				n, indices := len(s.peer.allSessions()), s.ours.indices.count()
				if n != step.want || indices != n {
					t.Errorf("side %d has %d sessions and %d indices at %s", ours, n, indices, step.at)
				}
			}
		})
	}
}

// TestPersistentKeepalive: a peer with a keepalive gets a session at once, and a message whenever none has passed in
// either direction for that long.
func TestPersistentKeepalive(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		set := func(interval time.Duration) {
			if a.ours != nil {
				c := PeerConfig{AllowedIPs: a.ours.allowed.given[a.peer], Keepalive: interval}
				must(t, a.ours.SetPeer(b.public, c))
			} else {
				const format = "public_key=%x\npersistent_keepalive_interval=%.0f\n"
				must(t, a.module.IpcSet(fmt.Sprintf(format, b.public[:], interval.Seconds())))
			}
			synctest.Wait()
		}
		set(25 * time.Second)
		a.until(30 * time.Second)
		a.send("hello")
		a.until(100 * time.Second)
		a.expectSent("initiation@0 keepalive@0 keepalive@25 data@30 keepalive@65 keepalive@90")
		b.expectSent("response@0 keepalive@40")
		set(0)
		a.until(time.Hour)
		a.expectSent("")
	})
}

// TestLongTraffic: over many sessions, no packet is lost, and no old session is kept.
func TestLongTraffic(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.net.Delay(30 * time.Millisecond)
		for at := time.Duration(0); at < 20*time.Minute; {
			a.send("there")
			at += time.Second
			a.until(at)
			b.send("back")
			at += 2 * time.Second
			a.until(at)
			b.expect("there")
			a.expect("back")
		}
		if n := len(slices.DeleteFunc(b.take(), ofKind("data"))); n != 10 {
			t.Errorf("b has sent %d messages without data, want 10 responses", n)
		}
		for _, s := range []*side{a, b} {
			if s.ours != nil && s.ours.indices.count() != 2 {
				t.Errorf("%d indices are in use", s.ours.indices.count())
			}
		}
	})
}

// TestRetryAfterResponse: a side that answers the peer's initiation instead of its own goes on trying if that session
// is never confirmed.
func TestRetryAfterResponse(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, b := newLink(t, 1)
		a.losing(everything)
		b.send("hello")
		a.until(3 * time.Second)
		a.send("lost")
		b.inject(a.take()[0].data)
		a.until(9 * time.Second)
		b.expectSent("initiation@0 response@3 initiation@8")
	})
}
