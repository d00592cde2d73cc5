package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// ordinaryGap is how long a site may be without a task in a stop-first update before the deploy calls it down.
const ordinaryGap = 10 * time.Second

// downSite returns the route of a site of the service if no task is running for it, and otherwise "".
func (s *Service) downSite() string {
	serves := func(t Task) bool { return t.runs() && !state.IsHook(&t.Task) }
	if s.Stopped || slices.ContainsFunc(s.Tasks, serves) {
		return ""
	}
	for _, site := range state.SitesOf(s.Spec.Labels) {
		if site.Port != 0 && !site.Standby {
			return site.Route()
		}
	}
	return ""
}

// outage says that the deploy has stopped the last task of a site a while ago, and what the next task waits for. It
// returns "" if that is not so.
func (r *run) outage(s *Service, v verdict) string {
	c, route := r.change(s.Spec.Name), s.downSite()
	if c == nil || route == "" || v.wanted == 0 {
		return ""
	}
	var stopped time.Time
	for _, t := range s.Tasks {
		servedBefore := t.Ran && t.CreatedAt.Before(c.First) && !state.IsHook(&t.Task)
		if servedBefore && t.ended() && t.Since.After(stopped) {
			stopped = t.Since
		}
	}
	if stopped.Before(c.First) || r.sw.Now.Sub(stopped) < ordinaryGap {
		return ""
	}
	for _, t := range s.Tasks {
		if t.wanted() && !t.ended() && reason.TaskMessage(&t.Task).DelaysStart() {
			return "site " + route + " is down: its new task " + t.Status.Message
		}
	}
	return "site " + route + " is down: " + cmp.Or(v.detail, "starting")
}

// wayUp returns the end of the reason why a service stays, if that leaves its site down.
func (r *run) wayUp(s *Service) string {
	route := s.downSite()
	if route == "" || r.Failure.Service != s.Spec.Name || !slices.ContainsFunc(r.history, Worked) {
		return ""
	}
	return fmt.Sprintf(". Site %s is down: if the earlier version can read the data, run `meshswarm stack rollback %s`",
		route, r.d.Stack)
}

// awaitListener marks the verdict as not ready while a task that has only just started listens on no port at all. Only
// then is it known whether it listens on the right one.
func (r *run) awaitListener(s *Service, v *verdict) {
	for _, t := range s.Tasks {
		isSilent := t.UpToDate && t.runs() && reason.TaskMessage(&t.Task).Code == reason.NotServing
		if isSilent && r.sw.Now.Sub(t.Since) < api.ListenWait {
			v.ready = false
			v.detail = t.Status.Message
		}
	}
}

// checkSitePorts marks the verdict as not ready while a running task does not serve a new or changed site, and as
// failed after api.ListenWait. A task that the update keeps started long ago, so it does not get the whole update
// timeout.
func (r *run) checkSitePorts(s *Service, since time.Time, v *verdict) {
	i := slices.IndexFunc(s.Tasks, func(t Task) bool {
		code := reason.TaskErr(&t.Task).Code
		unserved := code == reason.SiteUnserved || code == reason.PortsStay
		return t.UpToDate && t.runs() && unserved
	})
	if i < 0 {
		return
	}
	t := &s.Tasks[i]
	v.ready = false
	v.detail = t.Status.Err
	if min(r.sw.Now.Sub(since), r.sw.Now.Sub(t.Since)) > api.ListenWait {
		warning := reason.TaskErr(&t.Task)
		hint := r.portHint(s, warning.Port)
		v.failure = failureOf(s, t, "service %s: %s: %s", s.Spec.Name, warning, hint).as(api.SiteUnserved)
	}
}

// portHint returns the hint for a site whose port is not served. It names the site's previous port, if that differs.
func (r *run) portHint(s *Service, port uint16) string {
	change, hint := "deploy", "check the port in x-web"
	if r.d.Stack == "" {
		change, hint = "update", "check the site's port"
	}

	for _, site := range state.SitesOf(s.Spec.Labels) {
		for _, old := range state.SitesOf(pointer.Value(s.PreviousSpec).Labels) {
			moved := old.Route() == site.Route() && old.Port != 0 && old.Port != site.Port
			if moved && site.Port == port {
				return fmt.Sprintf("until this %s, %s used port %d; %s", change, old.Route(), old.Port, hint)
			}
		}
	}
	return hint
}
