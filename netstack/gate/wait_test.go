package gate

import (
	"testing"
	"testing/synctest"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/tcpconn"
)

// leave returns when a new client has ended its connection at the gate.
func (f fixture) leave(how ...tcpconn.End) <-chan error {
	ends := make(chan tcpconn.End, len(how))
	for _, end := range how {
		ends <- end
	}

	result, g := make(chan error, 1), f.web()
	go func() { result <- g.WaitWatching(f.t.Context(), ends) }()
	synctest.Wait()
	return result
}

// crowd adds clients that stay.
func (f fixture) crowd(n int) {
	for range n {
		go f.web().Wait(f.t.Context())
	}
	synctest.Wait()
}

func TestClientsThatLeave(t *testing.T) {
	run(t, "a broken one frees its place at once", asleep, func(f fixture) {
		f.crowd(MaxWaiting - 1)
		f.want(f.leave(tcpconn.Closed, tcpconn.Broken), ErrLeft)

		f.wantWaiting(f.visit(f.t.Context()))
		f.want(f.visit(f.t.Context()), ErrCrowded)
	})
	run(t, "a closed one is served if there is room", asleep, func(f fixture) {
		closed := f.leave(tcpconn.Closed)
		f.crowd(MaxWaiting - 1)

		f.apply(awake)
		f.want(closed, nil)
	})
	run(t, "closed ones yield in order, and last if they have sent data", asleep, func(f fixture) {
		f.crowd(MaxWaiting - 3)
		withData, early, late := f.leave(tcpconn.ClosedAfterData), f.leave(tcpconn.Closed), f.leave(tcpconn.Closed)

		for _, next := range []<-chan error{early, late, withData} {
			f.wantWaiting(next)
			f.wantWaiting(f.visit(f.t.Context()))
			f.want(next, ErrCrowded)
		}
		f.want(f.visit(f.t.Context()), ErrCrowded)
	})
	run(t, "a closed one yields its memory", asleep, func(f fixture) {
		b, claim := budget.New(1<<20), budget.Claim{Service: "web", Bytes: 1 << 10}
		closed := f.leave(tcpconn.Closed)
		if f.web().Displace(b, claim) {
			f.t.Error("a client yields although the budget has room")
		}

		b.Charge(budget.Claim{Service: "web", Bytes: 1 << 20})
		if !f.web().Displace(b, claim) || f.web().Displace(b, claim) {
			f.t.Error("one closed client does not make room for exactly one new one")
		}
		f.want(closed, ErrCrowded)
	})
}
