package web

import (
	"net/http"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/logs"
)

// reasonFixedStatus is the reason of a request that the option status has answered.
const reasonFixedStatus = "fixed-status"

// record passes a request of a site to Config.Record if it has failed, or if the site has the option log.
func (e *exchange) record() {
	isFixed := e.status == e.site.Status
	failed := e.status >= http.StatusInternalServerError && !isFixed
	wanted := failed || e.site.Log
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
	}
	if e.site.Log {
		r.Client, r.Bytes = e.clientAddr().String(), e.written
	}
	s := e.site
	e.server.cfg.Record(logs.Source{Stack: s.stack, Service: s.serviceName, ServiceID: s.service, Site: s.Route()}, r)
}
