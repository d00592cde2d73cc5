package site

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// hstsValue lasts a year. It leaves out subdomains, which may be on other servers.
var hstsValue = []string{"max-age=31536000"}

// options holds the options of a site that change headers or refuse requests, parsed once for all requests. It is nil
// for a site that needs none.
type options struct {
	// response and request have the headers to set; a name without values is removed. Requests share the values.
	response, request http.Header
	host              string // for the tasks, or ""
	// reserved has the names of the headers that a client cannot send to the tasks, with "-" for "_".
	reserved map[string]bool
	// allowTasks is the part of allow that also admits tasks.
	allow, allowTasks []netip.Prefix
	auth              *forwardAuth
	// rate is the limit of rateSite, which is this site or one above it. Both may be nil.
	rate     *rateLimit
	rateSite *site
	// guards are the host's sites that refuse some requests; nil if the host has only one site. depth is the number of
	// segments in this site's path.
	guards []guard
	depth  int
}

// prepareOptions gives the sites their options.
func (rs *routes) prepareOptions(a *state.Assignments) {
	var asking []*site
	hasRates := false
	for _, sites := range rs.hosts {
		var guards []guard
		if len(sites) > 1 {
			guards = guardsOf(sites)
		}
		for _, s := range sites {
			s.options = newOptions(s, guards)
			if from := rateSiteOf(s, sites); from != nil { // a rate is a guard, so s has options
				s.options.rateSite, s.options.rate = from, rateLimitOf(from.Site)
				hasRates = true
			}
			if s.AuthURL != "" {
				asking = append(asking, s)
			}
		}
	}
	if asking != nil {
		rs.prepareAuth(asking)
	}
	if hasRates {
		rs.nodeAddrs = nodeAddrs(a.Nodes)
	}
}

func newOptions(s *site, guards []guard) *options {
	changesMessages := s.Headers != "" || s.RequestHeaders != "" || s.HSTS || s.Compress
	refusesSome := s.Allow != "" || s.AuthURL != "" || s.Status != 0 || s.MaxBody != 0 || s.Rate != ""
	isPrivate := s.guards.clients != sitespec.AnyClients
	if !changesMessages && !refusesSome && !isPrivate && guards == nil {
		return nil
	}
	o := &options{
		response: headerOf(s.Headers), request: headerOf(s.RequestHeaders), reserved: map[string]bool{},
		guards: guards, depth: len(readPath(s.Path).segments),
	}
	if guards != nil {
		for _, name := range pathHeaders {
			o.reserved[name] = true
		}
	}
	o.host = o.request.Get("Host")
	delete(o.request, "Host")
	for name := range o.request {
		o.reserved[withHyphens(name)] = true
	}
	for _, name := range s.AuthHeaders.List() {
		o.reserved[withHyphens(name)] = true
	}
	if s.Public {
		o.reserveAuthHeaders()
	}
	if from := s.guards.allow; from != nil {
		o.allow, o.allowTasks = allowedSubnets(from)
	}
	return o
}

// reserveAuthHeaders keeps the clients of a public site from naming a user in the headers that the host's other sites
// get from their authentication service: the application behind them may be the same. Credentials stay, because the
// application checks them.
func (o *options) reserveAuthHeaders() {
	for _, g := range o.guards {
		for _, name := range g.site.AuthHeaders.List() {
			if name != "Authorization" && name != "Cookie" {
				o.reserved[withHyphens(name)] = true
			}
		}
	}
}

func headerOf(lines sitespec.Lines) http.Header {
	h := http.Header{}
	for _, line := range lines.List() {
		name, value, _ := strings.Cut(line, ":")
		values := h[name]
		if value != "" {
			values = append(values, value)
		}
		h[name] = slices.Clip(values) // so that a request that adds a value gets a copy
	}
	return h
}

// withHyphens returns a canonical header name as it is read by frameworks that treat "_" as "-".
func withHyphens(name string) string {
	if !strings.Contains(name, "_") {
		return name
	}
	return http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))
}

// admit reports whether a request may go on to a site with options. If not, it answers.
func (e *exchange) admit() bool {
	switch {
	case e.site.evadesGuard(e.in.URL.EscapedPath()):
		e.page(http.StatusBadRequest)
	case !e.admitAddress(): // admitAddress has answered
	case e.site.Status != 0:
		e.page(e.site.Status)
	default:
		return e.admitRate() && e.admitBody()
	}
	return false
}

// proxyWithOptions is proxy for a site with options.
func (e *exchange) proxyWithOptions() {
	switch {
	case e.site.AuthURL != "" && !e.askAuth(): // askAuth has answered
	case e.site.Compress:
		e.proxyCompressed()
	default:
		e.proxy()
	}
}

// setRequestHeaders makes the last changes to a request for a task. granted is the header with which the authentication
// service admitted the request, or nil. o may be nil.
func (o *options) setRequestHeaders(out *http.Request, granted http.Header) {
	if o == nil {
		return
	}
	for name := range out.Header {
		if o.reserved[withHyphens(name)] {
			delete(out.Header, name)
		}
	}
	for name, values := range o.request {
		if values != nil {
			out.Header[name] = values
		}
	}
	if o.host != "" {
		out.Host = o.host
	}
	if o.auth != nil {
		for _, name := range o.auth.headers {
			if values := granted[name]; values != nil {
				out.Header[name] = values
			}
		}
	}
}

// aboutContent reports whether a header suits only the tasks' responses. With it, caches would keep the node's error
// pages, or the redirect to a login page.
func aboutContent(name string) bool {
	switch name {
	case "Surrogate-Control", "Expires", "Content-Type", "Content-Disposition":
		return true
	}
	return strings.HasSuffix(name, "Cache-Control")
}

// setResponseHeaders changes the header of the final response, whether that is a task's or the node's.
func (e *exchange) setResponseHeaders(h http.Header) {
	if e.site == nil || e.site.options == nil {
		return
	}
	if e.site.HSTS && e.secure() {
		h["Strict-Transport-Security"] = hstsValue
	}
	refusal := (e.task == nil || e.err != nil) && e.status != http.StatusPermanentRedirect
	for name, values := range e.site.options.response {
		if refusal && aboutContent(name) {
			continue
		}
		if name == "Set-Cookie" && values != nil { // one more cookie must not end the application's sessions
			values = slices.Concat(h[name], values)
		}
		h[name] = values // nil also keeps net/http from adding its own
	}
	if cookies := e.granted["Set-Cookie"]; cookies != nil {
		h["Set-Cookie"] = slices.Concat(cookies, h["Set-Cookie"])
	}
}
