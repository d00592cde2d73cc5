package device

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	wg "golang.zx2c4.com/wireguard/device"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// flipped returns a copy of a message with one bit changed.
func flipped(message []byte, at int) []byte {
	message = bytes.Clone(message)
	message[at] ^= 1
	return message
}

// TestHandshake: one round trip makes a session, and the packet that has caused it is not lost.
func TestHandshake(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.send("there")
		b.send("back")
		b.expect("there")
		a.expect("back")
		size := func(sent []datagram) (n uint64) {
			for _, d := range sent {
				n += uint64(len(d.data))
			}
			return n
		}
		sent := [2]uint64{size(a.expectSent("initiation@0 data@0")), size(b.expectSent("response@0 data@0"))}
		for _, s := range []*side{a, b} {
			if s.ours == nil {
				continue
			}
			got := s.ours.Peers()[0]
			if got.TxBytes != sent[s.index] || got.RxBytes != sent[s.other.index] || !got.LastHandshake.Equal(s.start) {
				t.Errorf("status %+v; the sides have sent %d bytes", got, sent)
			}
		}
	})
}

// TestResponderWaits: the responder sends nothing in a session before it has received in it.
func TestResponderWaits(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.losing(ofKind("data"))
		a.send("first")
		b.send("early")
		b.expectSent("response@0")
		a.losing(nil)
		a.send("second")
		b.expect("second")
		a.expect("early")
	})
}

// TestForgedInitiations: an initiation with any changed byte gets no answer, with or without a new mac1.
func TestForgedInitiations(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.losing(ofKind("initiation"))
		a.send("hello")
		genuine := a.take()[0].data
		for at := range len(genuine) - macsSize/2 {
			b.inject(flipped(genuine, at), genuine[:at])
			if at >= initiationBody && at < len(genuine)-macsSize {
				b.inject(withMAC1(flipped(genuine, at), b.public))
			}
		}
		lowOrder := bytes.Clone(genuine)
		clear(lowOrder[initiationBody:][:32])
		b.inject(withMAC1(lowOrder, b.public), append(bytes.Clone(genuine), 0))
		a.inject(withMAC1(genuine, a.public)) // reflected
		b.expectSent("")
		a.expectSent("")
		b.inject(genuine)
		b.expect("hello")
	})
}

// TestUnknownInitiator: a valid initiation of a key that is no peer's gets no answer.
func TestUnknownInitiator(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		if b.ours != nil {
			b.ours.RemovePeer(a.public)
		} else {
			b.module.RemovePeer(a.public)
		}
		a.send("hello")
		a.expectSent("initiation@0")
		b.expectSent("")
	})
}

// TestForgedResponses: forged responses make no session, and the true one still does. An ephemeral key of zeros is the
// one that spoils a Noise state.
func TestForgedResponses(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.losing(ofKind("response"))
		a.send("hello")
		genuine := b.take()[0].data
		lowOrder := bytes.Clone(genuine)
		clear(lowOrder[responseBody:][:32])
		a.inject(withMAC1(lowOrder, a.public))
		for at := range len(genuine) - macsSize/2 {
			a.inject(flipped(genuine, at), genuine[:at])
			if at >= receiverAt && at < len(genuine)-macsSize {
				a.inject(withMAC1(flipped(genuine, at), a.public))
			}
		}
		a.expectSent("initiation@0")
		a.inject(genuine)
		b.expect("hello")
	})
}

// TestReplayedHandshake: the messages of a finished handshake, and an initiation that a later one has overtaken, have
// no effect.
func TestReplayedHandshake(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.losing(everything)
		a.send("hello")
		a.until(4 * time.Second)
		a.losing(nil)
		a.until(7 * time.Second)
		b.expect("hello")
		first, second := a.expectSent("initiation@0 initiation@5 data@5"), b.expectSent("response@5")
		b.inject(first[0].data, first[1].data)
		a.inject(second[0].data)
		a.expectSent("")
		b.expectSent("")
		a.send("there")
		b.send("back")
		b.expect("there")
		a.expect("back")
	})
}

// TestInitiationFlood: of a peer's valid initiations, only one in 20 ms is answered.
func TestInitiationFlood(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.losing(everything)
		a.send("hello")
		a.until(6 * time.Second)
		sent := a.expectSent("initiation@0 initiation@5")
		b.inject(sent[0].data)
		b.expectSent("response@6")
		a.until(6*time.Second + wg.HandshakeInitationRate - time.Millisecond)
		b.inject(sent[1].data)
		b.expectSent("")
		a.until(6*time.Second + wg.HandshakeInitationRate + time.Millisecond)
		b.inject(sent[1].data)
		b.expectSent("response@6")
	})
}

// loaded keeps s under load until a time, and returns the kinds of what each side has sent meanwhile, each once.
func (s *side) loaded(end time.Duration) (own, other string) {
	for at := time.Since(s.start); at < end; at += wg.UnderLoadAfterTime / 2 {
		s.until(at)
		s.overload()
	}
	kinds := func(sent []datagram) string {
		var all []string
		for _, d := range sent {
			if d.kind == "initiation" || d.kind == "response" {
				d.kind += fmt.Sprint(" mac2=", !bytes.HasSuffix(d.data, make([]byte, macsSize/2)))
			}
			all = append(all, d.kind)
		}
		return strings.Join(slices.Compact(all), ", ")
	}
	return kinds(s.take()), kinds(s.other.take())
}

// TestResponderUnderLoad: an initiation gets a cookie instead of a response, and one with that cookie a response.
func TestResponderUnderLoad(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		b.overload()
		a.send("hello")
		b.expect()
		fromB, fromA := b.loaded(6 * time.Second)
		if fromA != "initiation mac2=false, initiation mac2=true, data" || fromB != "cookie, response mac2=false" {
			t.Errorf("a has sent: %s; b: %s", fromA, fromB)
		}
		b.expect("hello")
	})
}

// TestInitiatorUnderLoad: a response needs a cookie, too.
func TestInitiatorUnderLoad(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.overload()
		a.send("hello")
		b.expect()
		fromA, fromB := a.loaded(6 * time.Second)
		if fromA != "initiation mac2=false, cookie, initiation mac2=false, data" ||
			fromB != "response mac2=false, response mac2=true" {
			t.Errorf("a has sent: %s; b: %s", fromA, fromB)
		}
		b.expect("hello")
	})
}

// TestLoadEnds: a second after the load, no cookie is needed.
func TestLoadEnds(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		b.overload()
		a.until(wg.UnderLoadAfterTime + time.Millisecond)
		a.send("hello")
		b.expectSent("response@1")
	})
}

// TestCookieLimits: under load, a cookie is good only for its address, and only for a few messages at once.
func TestCookieLimits(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.losing(everything)
		a.send("hello")
		initiation := a.take()[0].data
		var macs wg.CookieGenerator
		macs.Init(b.public)
		macs.AddMacs(initiation)
		b.overload()
		b.inject(initiation)
		var reply wg.MessageCookieReply
		_, err := binary.Decode(b.expectSent("cookie@0")[0].data, binary.LittleEndian, &reply)
		if err != nil || !macs.ConsumeReply(&reply) {
			t.Fatalf("the cookie is refused (%v)", err)
		}
		junk := flipped(initiation, initiationBody)
		macs.AddMacs(junk)
		macs.AddMacs(initiation)
		b.net.Forge(outerAddr(9), outerAddr(b.index), initiation)
		b.inject(slices.Repeat([][]byte{junk}, 20)...)
		b.inject(initiation)
		b.expectSent("")
		if b.ours != nil && b.ours.Peers()[0].RxBytes > 0 {
			t.Error("the cookie of another address was accepted")
		}
		a.until(wg.UnderLoadAfterTime / 2)
		b.inject(initiation)
		b.expectSent("response@0")
	})
}

// TestForgedCookies: a cookie reply with any changed byte is not used.
func TestForgedCookies(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.losing(func(d datagram) bool { return d.from == b })
		b.overload()
		a.send("hello")
		genuine := b.take()[0].data
		for at := range genuine {
			a.inject(flipped(genuine, at), genuine[:at])
		}
		if _, fromA := b.loaded(6 * time.Second); fromA != "initiation mac2=false" {
			t.Errorf("a has sent: %s", fromA)
		}
	})
}

// TestKeyChange: with a new key, a device still receives in its session, sends nothing more in it, and starts a
// handshake at once. The response to an initiation with the old key is refused.
func TestKeyChange(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, b := newLink(t, 0)
		a.connect()
		a.losing(ofKind("response"))
		must(t, a.peer.SendHandshakeInitiation(false))
		synctest.Wait()
		next := newKeys(t)[0]
		must(t, a.ours.SetPrivateKey(next.private))
		a.losing(nil)
		a.inject(withMAC1(b.take()[0].data, next.public))
		b.send("old session")
		a.expect("old session")
		a.expectSent("initiation@11")

		must(t, b.module.IpcSet(fmt.Sprintf("public_key=%x\nallowed_ip=%s/32\n", next.public[:], innerAddr(0))))
		keptPeers = append(keptPeers, b.module.LookupPeer(next.public))
		a.send("new session")
		a.expectSent("initiation@11 data@11")
		b.expect("new session")

		must(t, a.ours.SetPrivateKey(next.private))
		a.send("same key")
		a.expectSent("data@11")
	})
}

// TestKeysWiped: an ephemeral key is overwritten when its handshake ends, and the static key by Close.
func TestKeysWiped(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, b := newLink(t, 0)
		a.losing(ofKind("response"))
		a.send("hello")
		attempt := a.peer.exchange.attempt
		if attempt.ephemeral.IsZero() {
			t.Fatal("no ephemeral key")
		}
		a.inject(b.take()[0].data)
		if !attempt.ephemeral.IsZero() {
			t.Error("the ephemeral key is kept")
		}
		a.ours.Close()
		if !a.ours.identity.private.IsZero() || a.ours.indices.count() > 0 || a.peer.session() != nil {
			t.Error("a closed device has keys")
		}
	})
}

// TestUselessKeys: there is no handshake with a peer whose key is of low order, or the device's own.
func TestUselessKeys(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, _ := newLink(t, 0)
		self := meshtest.Endpoint(outerAddr(0))
		if addPeer(t, a.ours, wg.NoisePublicKey{}, 2, self).SendHandshakeInitiation(false) == nil {
			t.Error("an initiation is made for a key of zeros")
		}
		must(t, addPeer(t, a.ours, a.public, 3, self).SendHandshakeInitiation(false))
		a.until(4 * time.Second)
		a.expectSent("initiation@0")
	})
}
