package site

import (
	"fmt"
	"net/netip"

	"github.com/meshswarm/meshswarm/netstack/gate"
)

// passGate counts the request as a client of a site's service, and waits while that sleeps or starts. Unless it returns
// an error, the caller has to leave the gate.
func (e *exchange) passGate(to *site) (*gate.Gate, error) {
	var task netip.Addr
	if e.isTask() {
		task = e.conn.addr
	}

	g := e.server.cfg.Gates.Of(to.service, task)
	cause := func() string { return fmt.Sprintf("a request to %s from %s", e.site.Route(), e.clientAddr()) }
	if err := g.Pass(e.in.Context(), cause); err != nil {
		return nil, fmt.Errorf("%w: %w", errNoTask, err)
	}
	return g, nil
}
