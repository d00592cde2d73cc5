package control

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// ListSites returns all sites with their certificates, in the order of their routes. It contains no key material.
func ListSites(v state.View, now time.Time) []api.Site {
	all, settings := []api.Site{}, v.WebSettings()
	closed := map[bool][]string{true: closedOn(v, settings.HTTPPort), false: closedOn(v, settings.HTTPSPort)}
	allClosed := cert.PortsClosed(v)
	var served []sitespec.ServiceSite
	var stacks []string
	var problems [][]reason.Message // of each site
	v.ServedSites(func(service *state.Service, site sitespec.Site) {
		served = append(served, sitespec.ServiceSite{Service: service.Spec.Name, Site: &site})
		stacks = append(stacks, service.Spec.Labels[state.LabelStack])
		out := api.Site{
			Route: site.Route(), Host: site.Host, URL: settings.URL(site), Port: site.Port, Redirect: site.Redirect,
			ServiceID: service.ID, Service: service.Spec.Name, State: api.SiteReady, ClosedOn: closed[site.HTTP],
			Status: site.Status, MaxBody: site.MaxBody, Rate: site.Rate,
		}
		var problem, dnsProblem reason.Message
		if !site.HTTP {
			c := cert.Of(v, site.Host, now)
			problem = describeCertificate(&out, c, allClosed, now)
			if !out.Retry.IsZero() {
				problem = cert.Explain(v, c.Failure)
			}
		}
		if c := v.Cluster(); c != nil {
			dnsProblem = describeRecords(&out, c.Records[site.Host])
		}
		taskProblem := wrongPort(v, service, site)
		out.Problem, out.DNSProblem, out.TaskProblem = problem.String(), dnsProblem.String(), taskProblem.String()
		problems = append(problems, []reason.Message{problem, dnsProblem, taskProblem})
		all = append(all, out)
	})
	open := describeGuards(v, all)
	for i, site := range served {
		var authProblem reason.Message
		if site.AuthURL != "" {
			_, _, err := site.FindAuthSite(stacks[i], served)
			authProblem = reason.FromError(err)
		}
		all[i].AuthProblem = authProblem.String()
		openProblem := open[site.Route()].Why
		all[i].OpenProblem = openProblem.String()
		all[i].Reasons = reason.TableOf(append(problems[i], authProblem, openProblem)...)
	}
	slices.SortFunc(all, func(a, b api.Site) int { return strings.Compare(a.Route, b.Route) })
	return all
}

// Openings returns the sites that have an OpenProblem, and the published ports that bypass a guard.
func Openings(v state.View, now time.Time) (sites []api.Site, ports []api.OpenPort) {
	openings := inForce(v, siteguard.Of(v).Openings())
	for _, o := range openings {
		if o.Route == "" {
			id := v.ServiceByName(o.Service).ID
			ports = append(ports, api.OpenPort{ServiceID: id, Service: o.Service, Problem: o.Why.String()})
		}
	}

	if len(ports) < len(openings) {
		sites = slices.DeleteFunc(ListSites(v, now), func(s api.Site) bool { return s.OpenProblem == "" })
	}
	return sites, ports
}

// wrongPort returns the warning about a task that listens elsewhere than on a site's port, if there is one.
func wrongPort(v state.View, s *state.Service, site sitespec.Site) reason.Message {
	for _, t := range v.TasksByService(s.ID) {
		if warning := listensElsewhere(t); !warning.Empty() && warning.Port == site.Port && !unreachable(v, t) {
			return warning
		}
	}
	return reason.Message{}
}

func closedOn(v state.View, port uint16) (names []string) {
	for _, n := range v.Nodes() {
		if n.Answers() && n.PortErrors[fmt.Sprintf("%d/tcp", port)] != "" {
			names = append(names, n.Name())
		}
	}
	slices.Sort(names)
	return names
}

// describeCertificate adds a certificate and its state to s, and returns its problem, if it has one.
func describeCertificate(s *api.Site, c *state.Certificate, allClosed bool, now time.Time) reason.Message {
	if c == nil {
		s.State = api.SitePending
		return reason.Message{}
	}
	s.Source, s.Issuer, s.Expires = c.Source, c.Issuer, c.NotAfter
	if c.Host != s.Host {
		s.Wildcard = c.Host
	}
	if c.Ordered() {
		s.Source = "acme"
	}
	valid := now.Before(c.NotAfter)
	var problem reason.Message
	switch {
	case c.Failure != nil && (!allClosed || c.Failure.RetryAt.IsZero()):
		problem, s.Retry = c.Failure.Reasons.Of(c.Failure.Text), c.Failure.RetryAt
	case c.Secrets != "" && now.After(c.RenewAt):
		problem = reason.Public("it is your own: replace it with `meshswarm secret rotate`")
	case allClosed && (c.Failure != nil || now.After(c.RenewAt)):
		problem = reason.Public("no node can open a port for sites, and the CA is not asked until one can")
	case !valid:
		s.State = api.SitePending
		return reason.Message{}
	default:
		return reason.Message{}
	}
	s.State = api.SiteFailed
	if valid {
		s.State = api.SiteAtRisk
	}
	return problem
}

func (r request) listSites() (any, error) { return r.visibleSites() }

func (r request) siteAuthority() (any, error) {
	if c := r.view.Cluster(); c != nil && c.SiteAuthority != nil {
		return api.SiteAuthority{Cert: string(c.SiteAuthority.Cert)}, nil
	}
	return nil, apierr.NotFound("the swarm has no authority for sites yet: it makes one for the first site whose " +
		"name ends in .internal, .test, .localhost or .home.arpa")
}

func (r request) retryCertificate() (any, error) {
	return nil, r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		host := strings.ToLower(r.object)
		c := cert.Of(v, host, r.Now())
		if ofTasks := v.TaskCertificate(host); !isFailing(c) && ofTasks != nil && ofTasks.Unused.IsZero() {
			c = ofTasks
		}

		switch {
		case c == nil || !c.Unused.IsZero():
			return nil, apierr.NotFound("no site with HTTPS has the host name %q: see `meshswarm web ls`", r.object)
		case c.Failure == nil:
			return nil, apierr.Conflict("no attempt for %s has failed", c.Host)
		case c.Failure.RetryAt.IsZero():
			return nil, apierr.Conflict("another attempt for %s would change nothing: %s", c.Host, c.Failure.Text)
		case c.Failure.NotBefore.After(r.Now()):
			return nil, apierr.Conflict("the CA has asked for no attempt before %s",
				c.Failure.NotBefore.UTC().Format(time.RFC3339))
		}
		c = v.Certificate(c.Key()).Clone()
		c.Failure.RetryAt = r.Now()
		return []state.Op{updateOp(c)}, nil
	})
}

// isFailing reports whether a certificate, which may be nil, is in use and its last attempt has failed.
func isFailing(c *state.Certificate) bool { return c != nil && c.Unused.IsZero() && c.Failure != nil }

// checkACME refuses changed settings for ACME that cannot work.
func checkACME(v state.View, labels map[string]string) error {
	was, _ := state.ParseACMESettings(v.Cluster().Spec.Labels)
	switch is, err := state.ParseACMESettings(labels); {
	case is == was && err == nil:
	case err != nil:
		return apierr.Invalid("%w", err)
	case is.BindingSecret != was.BindingSecret && is.BindingSecret != "" && v.SecretByName(is.BindingSecret) == nil:
		// The text may be the key itself, by mistake.
		return apierr.Invalid("the secret of the account binding does not exist: put the binding's key into one " +
			"with `meshswarm secret create`, and write KEY-ID:SECRET")
	}
	return nil
}
