package site

import (
	"net/http"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
)

// The reasons for answers that are no failures. Each names the option that changes the answer.
const (
	reasonFixedStatus = "fixed-status"
	reasonAllow       = "not-in-allow"
	reasonAllowTasks  = "task-needs-own-subnet-in-allow"
	reasonPrivate     = "private-domain-needs-public"
)

// record passes a request of a site to Config.Record if it has failed, if its refusal needs an explanation, or if the
// site has the option log.
func (e *exchange) record() {
	isFixed := e.status == e.site.Status
	failed := e.status >= http.StatusInternalServerError && !isFixed
	wanted := failed || e.site.Log || e.explainsRefusal()
	if !wanted || e.server.cfg.Record == nil {
		return
	}
	host, _ := splitHost(e.in.Host)
	r := logs.Request{
		Status: e.status, Method: e.in.Method, Host: host, Path: e.in.URL.EscapedPath(), Duration: time.Since(e.began),
		Reason: strings.ReplaceAll(e.reason, " ", "-"),
	}
	if isFixed && r.Failed() {
		r.Reason = reasonFixedStatus
	}
	if e.task != nil {
		r.Task = e.task.id
		if e.reason == api.CauseRefused || e.reason == api.CauseStarting {
			r.Port = e.task.addr.Port()
		}
	}
	if e.site.Log {
		r.Client, r.Bytes = e.clientAddr().String(), e.written
	}
	s := e.site
	e.server.cfg.Record(logs.Source{Stack: s.stack, Service: s.serviceName, ServiceID: s.service, Site: s.Route()}, r)
}

// explainsRefusal reports whether the request was refused by a rule that the site's options do not show, and is the
// site's first such request in this second. Anybody can cause these refusals, so the others are not recorded.
func (e *exchange) explainsRefusal() bool {
	if e.reason != reasonPrivate && e.reason != reasonAllowTasks {
		return false
	}

	second := e.began.Unix()
	return e.site.counters.refusalRecorded.Swap(second) != second
}
