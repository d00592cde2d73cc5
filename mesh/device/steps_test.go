package device

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	wg "golang.zx2c4.com/wireguard/device"

	"github.com/meshswarm/meshswarm/integration/bubbletest"
)

// stepper is the part of a device that this package and the module have in common.
type stepper[P any] interface {
	LookupPeer(wg.NoisePublicKey) P
	CreateMessageInitiation(P) (*wg.MessageInitiation, error)
	ConsumeMessageInitiation(*wg.MessageInitiation) P
	CreateMessageResponse(P) (*wg.MessageResponse, error)
	ConsumeMessageResponse(*wg.MessageResponse) P
}

type steppedPeer interface {
	comparable
	BeginSymmetricSession() error
}

// stepThrough makes a session between a and b without a datagram.
func stepThrough[A, B steppedPeer](a *side, initiator stepper[A], responder stepper[B]) {
	t, atA, atB := a.t, initiator.LookupPeer(a.other.public), responder.LookupPeer(a.public)
	initiation, err := initiator.CreateMessageInitiation(atA)
	must(t, err)
	if responder.ConsumeMessageInitiation(initiation) != atB {
		t.Fatal("the initiation is refused")
	}
	response, err := responder.CreateMessageResponse(atB)
	must(t, err)
	forged := *response
	forged.Empty[0]++
	if initiator.ConsumeMessageResponse(&forged) == atA {
		t.Fatal("a forged response is accepted")
	}
	if initiator.ConsumeMessageResponse(response) != atA {
		t.Fatal("the response is refused")
	}
	must(t, atA.BeginSymmetricSession())
	must(t, atB.BeginSymmetricSession())
	if initiator.ConsumeMessageResponse(response) == atA {
		t.Error("a response is accepted twice")
	}
	if atA.BeginSymmetricSession() == nil || atB.BeginSymmetricSession() == nil {
		t.Error("a session begins twice")
	}
}

func TestSteps(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		if a.ours != nil {
			stepThrough(a, a.ours, b.module)
		} else {
			stepThrough(a, a.module, b.ours)
		}
		a.send("question")
		b.send("answer")
		b.expect("question")
		a.expect("answer")
		a.expectSent("data@0")
		b.expectSent("data@0")
	})
}

// initiationOf returns a new initiation of a side that is the module's.
func initiationOf(s *side) *wg.MessageInitiation {
	msg, err := s.module.CreateMessageInitiation(s.module.LookupPeer(s.other.public))
	must(s.t, err)
	return msg
}

func TestSendHandshakeResponse(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, b := newLink(t, 1)
		must(t, b.ours.ConsumeMessageInitiation(initiationOf(a)).SendHandshakeResponse())
		synctest.Wait()
		b.send("hello")
		a.expect("hello")
		b.expectSent("response@0 data@0")
		if err := b.peer.SendHandshakeResponse(); !errors.Is(err, errNoInitiation) {
			t.Errorf("a second response: %v", err)
		}
	})
}

func TestStepsRefuseInitiations(t *testing.T) {
	for name, spoil := range map[string]func(b *side, msg *wg.MessageInitiation){
		"forged":     func(_ *side, msg *wg.MessageInitiation) { msg.Timestamp[0]++ },
		"other type": func(_ *side, msg *wg.MessageInitiation) { msg.Type++ },
		"replayed": func(b *side, msg *wg.MessageInitiation) {
			b.ours.ConsumeMessageInitiation(msg)
			b.until(time.Second)
		},
		"too soon": func(b *side, msg *wg.MessageInitiation) {
			b.until(time.Second)
			b.ours.ConsumeMessageInitiation(msg)
			*msg = *initiationOf(b.other)
		},
		"standby": func(b *side, _ *wg.MessageInitiation) { b.peer.exchange.setStandby(true) },
		"unknown": func(b *side, _ *wg.MessageInitiation) { b.ours.RemovePeer(b.other.public) },
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				a, b := newLink(t, 1)
				msg := initiationOf(a)
				spoil(b, msg)
				if b.ours.ConsumeMessageInitiation(msg) != nil {
					t.Error("the initiation is accepted")
				}
			})
		})
	}
}

// TestAbandonedSteps: an unfinished handshake leaves no key behind.
func TestAbandonedSteps(t *testing.T) {
	for name, end := range map[string]func(b *side){
		"new key":      func(b *side) { must(b.t, b.ours.SetPrivateKey(newKeys(b.t)[0].private)) },
		"removed peer": func(b *side) { b.ours.RemovePeer(b.other.public) },
		"stopped peer": func(b *side) { b.peer.Stop() },
		"time":         func(b *side) { b.until(eraseAfter + time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				a, b := newLink(t, 1)
				_, err := b.ours.CreateMessageResponse(b.ours.ConsumeMessageInitiation(initiationOf(a)))
				must(t, err)
				end(b)
				err = b.peer.BeginSymmetricSession()
				if n := b.ours.indices.count(); n != 0 || !errors.Is(err, errUnfinished) {
					t.Errorf("%d indices are left, and the last step returns %v", n, err)
				}
			})
		})
	}
}
