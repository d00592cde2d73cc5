package site

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// When a site fails the requests of only one client, those requests may be at fault, or the client may be the site's
// only one, such as an office. The node then sends its own probe, which no visitor controls.
const (
	// suspectAfter is how many errors in a row lead to a probe, and suspectEvery how often they do at most.
	suspectAfter = 3
	suspectEvery = 30 * time.Second
	// maxSuspects limits the probes that wait for their turn.
	maxSuspects = 16
)

// suspect is a site, and the task that has failed its latest request.
type suspect struct {
	site *site
	task *task
}

// askSecondOpinion has the site of a failed request probed, if that is due. It does not wait.
func (e *exchange) askSecondOpinion() {
	if e.task == nil || !e.site.counters.cause.claimProbe(time.Now()) {
		return
	}

	select {
	case e.server.suspects <- suspect{site: e.site, task: e.task}:
	default: // a later error asks again
	}
}

// probeSuspects sends the probes that askSecondOpinion asks for, one at a time, until ctx ends.
func (s *Server) probeSuspects(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case next := <-s.suspects:
			next.site.counters.cause.noteProbe(s.probeSuspect(ctx, next))
		}
	}
}

// probeSuspect returns the result of Probe for a task on any node.
func (s *Server) probeSuspect(ctx context.Context, of suspect) (failure string) {
	dial := func(ctx context.Context, at netip.AddrPort) (net.Conn, error) {
		return s.cfg.Dial(ctx, of.task.node, at)
	}

	served := *of.site.Site
	served.Port = of.task.addr.Port()
	return Probe(ctx, dial, of.task.addr.Addr(), served)
}

// claimProbe reports whether the errors call for a probe. If so, they do not again for suspectEvery.
func (l *lastCause) claimProbe(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	isDoubtful := l.errors.length >= suspectAfter && !l.errors.severalClients && l.kind != api.CauseNode
	if !isDoubtful || now.Sub(l.probed) < suspectEvery {
		return false
	}
	l.probed = now
	return true
}

// noteProbe records the result of a probe, unless a request has succeeded meanwhile.
func (l *lastCause) noteProbe(failure string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.probeFailed = failure != "" && l.errors.length >= suspectAfter
}

// failsProbe reports whether the latest probe has failed, and no request has succeeded since.
func (l *lastCause) failsProbe() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.probeFailed
}
