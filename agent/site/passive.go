package site

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// A passive site is for monitors. Its requests bypass the gates, so they neither wake a stack nor keep it awake. While
// the gate is closed, the node answers them.

// sleepHeader marks the node's answers for a passive site. Its value is the state.SleepPhase.
const sleepHeader = "X-Meshswarm-Sleep"

var errAsleep = fmt.Errorf("%w, and a passive site wakes none", errNoTask)

// standIn answers a request to a passive site whose gate is closed. Only a request that reads can succeed, because the
// client of any other would take it for done.
func (e *exchange) standIn() {
	e.stoodIn = true
	phase := cmp.Or(e.site.phase, state.SleepClosing) // gates close before the routes change
	e.Header().Set(sleepHeader, string(phase))

	reads := e.in.Method == http.MethodGet || e.in.Method == http.MethodHead
	isUp := !e.site.assigned.Unavailable && !e.site.pool.failing.Load()
	if reads && isUp {
		e.page(http.StatusOK)
		return
	}

	e.reason = api.CauseNoTask
	e.page(http.StatusServiceUnavailable)
}

// notePassive remembers whether the tasks of a passive site have failed its last request, so that sleep does not end a
// monitor's alarm. A request that the stop itself has cut off says nothing, and neither does the client's own error.
func (e *exchange) notePassive(status int) {
	if e.task == nil || e.overloaded() || !e.gateOf(e.site).IsOpen() {
		return
	}

	switch {
	case status >= http.StatusInternalServerError:
		e.site.pool.failing.Store(true)
	case status < http.StatusBadRequest:
		e.site.pool.failing.Store(false)
	}
}
