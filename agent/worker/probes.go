package worker

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// A failed probe is repeated after a tenth of the time since the first one, within these bounds: up to maxReadyProbe
// while an update waits for it, and up to maxLook afterwards.
const minProbe, maxReadyProbe = 200 * time.Millisecond, time.Second

// prober repeats the requests for a task's sites until each has passed. Each site has a goroutine, so that a request
// that hangs delays neither the others nor the news of the task's end. Only the runner's goroutine calls the methods.
type prober struct {
	r        *runner
	maxPause time.Duration
	probes   map[sitespec.Site]*probe
	running  sync.WaitGroup
}

type probe struct {
	cancel context.CancelFunc
	result atomic.Pointer[state.ProbeResult] // nil until the first request has ended
}

func newProber(r *runner, maxPause time.Duration) *prober {
	return &prober{r: r, maxPause: maxPause, probes: map[sitespec.Site]*probe{}}
}

// close ends all probes, and waits for them.
func (p *prober) close() {
	for _, pr := range p.probes {
		pr.cancel()
	}
	p.running.Wait()
}

// follow keeps a probe running for each of the sites on whose port the task listens, and stops all other probes. It
// returns the results so far, and false if it has to be called again because the engine did not answer. A new result
// wakes the runner.
func (p *prober) follow(ctx context.Context, sites []sitespec.Site, o state.Observed) (_ []state.ProbeResult, ok bool) {
	for site, pr := range p.probes {
		if !slices.Contains(sites, site) {
			pr.cancel()
			delete(p.probes, site)
		}
	}
	var results []state.ProbeResult
	ok = true
	for _, site := range sites {
		result, known := o.Result(site.Route(), site.Port)
		passed := known && result.Failure == ""
		if !passed && p.probes[site] == nil && slices.Contains(o.Listens, site.Port) {
			ok = ok && p.begin(ctx, site)
		}
		if pr := p.probes[site]; pr != nil && pr.result.Load() != nil {
			result, known = *pr.result.Load(), true
		}
		if known {
			results = append(results, result)
		}
	}
	return results, ok
}

// begin starts the probe of a site, and reports whether it could. A task with a health check passes without a request.
func (p *prober) begin(ctx context.Context, site sitespec.Site) bool {
	checked, err := p.r.hasHealthCheck(ctx)
	if err != nil {
		p.r.log.Debug("looking for a task's health check", "err", err)
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	pr := &probe{cancel: cancel}
	p.probes[site] = pr
	if checked {
		pr.result.Store(&state.ProbeResult{Route: site.Route(), Port: site.Port})
	} else {
		p.running.Go(func() { p.repeat(ctx, pr, site) })
	}
	return true
}

func (p *prober) repeat(ctx context.Context, pr *probe, site sitespec.Site) {
	for began := time.Now(); ; {
		failure := p.r.w.cfg.Probe(ctx, p.r.task(), site)
		if ctx.Err() != nil {
			return
		}
		last := pr.result.Swap(&state.ProbeResult{Route: site.Route(), Port: site.Port, Failure: failure})
		if last == nil || last.Failure != failure {
			wakeup.Send(p.r.wake)
		}
		if failure == "" || ctxtime.Sleep(ctx, min(max(time.Since(began)/10, minProbe), p.maxPause)) != nil {
			return
		}
	}
}

// hasHealthCheck reports whether the task's container has a health check. It asks the engine, once, because the check
// may come from the image.
func (r *runner) hasHealthCheck(ctx context.Context) (bool, error) {
	if r.w.cfg.HasHealthCheck == nil {
		return false, nil
	}
	if r.checked == nil {
		checked, err := r.w.cfg.HasHealthCheck(ctx, r.id)
		if err != nil {
			return false, err
		}
		r.checked = &checked
	}
	return *r.checked, nil
}

// probedSites returns the sites that a task is probed for, each with the port at which the task serves it. A site that
// has got another port is listed with that one, too.
func (r *runner) probedSites(t state.AssignedTask) (sites []sitespec.Site) {
	if r.w.cfg.Probe == nil {
		return nil
	}
	for _, site := range state.ProbedSites(t.ServiceLabels) {
		served := site
		served.Port = t.FormerPorts.Site(site)
		sites = append(sites, served)
		if served.Port != site.Port {
			sites = append(sites, site)
		}
	}
	return sites
}

// awaitedSites returns the sites that a task has to answer before it counts as running.
func (r *runner) awaitedSites(t state.AssignedTask) []sitespec.Site {
	return slices.DeleteFunc(r.probedSites(t), func(site sitespec.Site) bool {
		return t.FormerPorts.Site(site) != site.Port || !slices.Contains(t.Task.Readiness.Probe, site.Route())
	})
}

// notAnswering returns the message for the first of the sites that has not passed, or nothing if all have.
func notAnswering(sites []sitespec.Site, o state.Observed) reason.Message {
	for _, site := range sites {
		switch r, ended := o.Result(site.Route(), site.Port); {
		case !ended: // no remedy is due yet
			host, path, _ := strings.Cut(site.Route(), "/")
			m := reason.Sprintf("does not answer GET %s/%s on port %d: %s yet", host, path, site.Port, state.NoResponse)
			return m.With(reason.Reason{Code: reason.NotServing, Port: site.Port})
		case r.Failure != "":
			return r.Message()
		}
	}
	return reason.Message{}
}
