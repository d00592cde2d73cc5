package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// LabelProbe, "true" or "false", determines whether a new task of an update has to answer a request to each of its
// service's sites before it counts as running.
const LabelProbe = "meshswarm.update.probe"

// Probes reports whether a service's labels ask for probes. A service without LabelProbe gets none.
func Probes(labels map[string]string) bool { return labels[LabelProbe] == "true" }

// maxProbed limits the sites of a service that are probed, and with them the size of a task's status.
const maxProbed = 16

// ProbedSites returns the sites that a service's tasks get probes for: none unless its labels ask for them.
func ProbedSites(labels map[string]string) []sitespec.Site {
	if !Probes(labels) {
		return nil
	}
	sites := slices.DeleteFunc(SitesOf(labels), func(s sitespec.Site) bool { return s.Port == 0 })
	return sites[:min(len(sites), maxProbed)]
}

// ProbeResult is how a task has answered the request for a site on one of its ports. A task that has passed is not
// asked again. A task with a health check gets no request, and passes when it listens.
type ProbeResult struct {
	Route string
	Port  uint16
	// Failure is the status, or what has happened instead of a response. It is empty for a status below 500.
	Failure string
}

// Message describes a failure, with its remedies. Its subject is the task.
func (r ProbeResult) Message() reason.Message {
	host, path, _ := strings.Cut(r.Route, "/")
	m := reason.Sprintf("does not answer GET %s/%s on port %d: %s; check its logs, or if that is intended, add a "+
		"health check or the label %s=false", host, path, r.Port, r.Failure, LabelProbe)
	return m.With(reason.Reason{Code: reason.NotServing, Port: r.Port})
}

// probeEntry begins the names of the entries of a PortStatus that stand for a ProbeResult.
const probeEntry = "probe "

// Result returns the latest result for a route on a port, or false if no probe has ended.
func (o Observed) Result(route string, port uint16) (ProbeResult, bool) {
	for _, r := range o.Probes {
		if r.Route == route && r.Port == port {
			return r, true
		}
	}
	return ProbeResult{}, false
}

// Fails reports whether the task is known to fail the probe of a route on a port.
func (o Observed) Fails(route string, port uint16) bool {
	r, _ := o.Result(route, port)
	return r.Failure != ""
}

// AnswersOnly500 reports whether a task that is starting fails probes that it has to pass, and all of them with status
// 500. Unlike 502 and 503, that status does not mean that the application is still starting.
func (t *Task) AnswersOnly500() bool {
	if t.Status.State != swarm.TaskStateStarting || t.Readiness == nil {
		return false
	}
	failed := slices.DeleteFunc(ObservedOf(t.Status).Probes, func(r ProbeResult) bool {
		return r.Failure == "" || !slices.Contains(t.Readiness.Probe, r.Route)
	})
	return len(failed) > 0 && !slices.ContainsFunc(failed, func(r ProbeResult) bool {
		status, _, _ := strings.Cut(r.Failure, " ")
		return status != "500"
	})
}

// WhyPortsStay returns why a running task has to keep the former ports of its sites, or an empty message if it can
// serve them on the ports in its service's labels. The task is the subject of the message.
func (o Observed) WhyPortsStay(labels map[string]string, former FormerPorts) reason.Message {
	probed := ProbedSites(labels)
	for _, site := range SitesOf(labels) {
		route, was := site.Route(), former.Site(site)
		if was == site.Port {
			continue
		}
		if !slices.Contains(o.Listens, site.Port) {
			m := reason.Sprintf(NotListening+"%d", site.Port)
			return m.With(reason.Reason{Code: reason.NotServing, Port: site.Port})
		}
		worksNow := slices.Contains(o.Listens, was) && !o.Fails(route, was)
		if !worksNow || !slices.Contains(probed, site) {
			continue
		}
		if r, ended := o.Result(route, site.Port); !ended || r.Failure != "" {
			return ProbeResult{route, site.Port, cmp.Or(r.Failure, NoResponse)}.Message()
		}
	}
	return reason.Message{}
}

// NoResponse is the Failure of a probe that is still waiting, or has timed out.
const NoResponse = "no response"
