package site

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/meshswarm/meshswarm/internal/tcpconn"
	"github.com/meshswarm/meshswarm/netstack/gate"
)

// gateOf returns the gate between the request's client and a site's service, or nil. to may be nil.
func (e *exchange) gateOf(to *site) *gate.Gate {
	var task netip.Addr
	if e.isTask() {
		task = e.conn.addr
	}
	return e.server.cfg.Gates.Of(to.serviceID(), task)
}

// passGate counts the request as a client of a site's service, and waits while that sleeps or starts. Unless it returns
// an error, the caller has to leave the gate. A request to a passive site is not counted, and gets errAsleep instead of
// waiting.
func (e *exchange) passGate(to *site) (*gate.Gate, error) {
	g := e.gateOf(to)
	if e.site.Passive {
		if !g.IsOpen() {
			return nil, errAsleep
		}
		return nil, nil
	}

	cause := func() string { return fmt.Sprintf("a request to %s from %s", e.site.Route(), e.clientAddr()) }
	if g.Enter(cause) {
		return g, nil
	}

	if err := e.waitAt(g); err != nil {
		g.Leave()
		e.Header().Set("Retry-After", retryAfter)
		return nil, fmt.Errorf("%w: %w", errNoTask, err)
	}
	return g, nil
}

// waitAt waits at a closed gate. net/http ends the context of a request whose client has left, but with HTTP/1 only
// once the body has been read.
func (e *exchange) waitAt(g *gate.Gate) error {
	if !e.bodyUnread() || !e.body.http1 {
		return g.Wait(e.in.Context())
	}

	ends, stop := tcpconn.Watch(e.conn)
	err := g.WaitWatching(e.in.Context(), ends)
	stop()

	e.body.setDeadline(time.Now().Add(e.body.stall))
	return err
}
