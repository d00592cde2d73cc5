package control

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// claimedSites returns the sites of a service, and those that a rollback of its present update would bring back.
func claimedSites(s *state.Service) []sitespec.Site {
	sites := s.Sites()
	if visibleService(s) && updating(s) && s.PreviousSpec != nil {
		sites = append(sites, state.SitesOf(s.PreviousSpec.Labels)...)
	}
	return sites
}

// handsOver reports whether two specs differ only in which sites are on standby, as when a route is handed over between
// services. A rollback should not return to such an intermediate spec.
func handsOver(next, old swarm.ServiceSpec) bool {
	for _, s := range []*swarm.ServiceSpec{&next, &old} {
		s.Labels = maps.Clone(s.Labels)
		if sites := state.SitesOf(s.Labels); sites != nil {
			for i := range sites {
				sites[i].Standby = false
			}
			s.Labels[state.LabelWeb] = sitespec.FormatSites(sites)
		}
	}
	return state.SameJSON(next, old)
}

// checkSites checks the sites of a new or changed service against the rest of the swarm. In a dry run, new secrets have
// no content.
func checkSites(v state.View, s *state.Service, dryRun bool) error {
	sites := s.Sites()
	if len(sites) == 0 {
		return nil
	}
	for _, site := range sites {
		for _, name := range site.Secrets() {
			if err := checkSiteSecret(v.SecretByName(name), name == site.Auth, dryRun); err != nil {
				return invalidSite(site, "", fmt.Errorf("secret %s: %w", name, err))
			}
		}
		// A certificate that has expired must not block the service's updates.
		if !dryRun && !slices.Contains(v.Service(s.ID).Sites(), site) {
			if err := cert.CheckOwn(v, site, time.Now()); err != nil {
				return invalidSite(site, "", fmt.Errorf("its certificate cannot be used: %w", err))
			}
		}
		if err := cert.CheckWildcard(v, s, site); err != nil {
			return invalidSite(site, "", err)
		}
	}
	if err := cmp.Or(checkRoutes(v, s, sites), checkDefaultHost(v, s, sites), checkDNSSites(v, s)); err != nil {
		return err
	}
	return checkWebPorts(v, s, v.WebSettings().Ports(sites))
}

// invalidSite refuses a site because of an option, or as a whole if option is "".
func invalidSite(site sitespec.Site, option string, why error) error {
	err := apierr.Invalid("site %s: %w", site.Route(), why)
	return &sitespec.SiteError{Route: site.Route(), Option: option, Err: err}
}

func checkSiteSecret(s *state.Secret, auth, dryRun bool) error {
	switch {
	case s == nil:
		return errors.New("it does not exist: create it with `meshswarm secret create`")
	case s.Spec.Driver != nil || s.Spec.Templating != nil:
		return errors.New("it has a driver or is a template, so only tasks can use it")
	case !auth, dryRun && slices.Equal(s.Spec.Data, placeholderContent(nil, nil)):
		return nil
	}
	_, err := sitespec.ParseUsers(s.Spec.Data)
	return err
}

// checkRoutes refuses a route that another service has, unless one of them is on standby, and two own certificates
// for one host.
func checkRoutes(v state.View, s *state.Service, sites []sitespec.Site) error {
	routes, certs := map[string]sitespec.Site{}, map[string]sitespec.Site{}
	sameCert := func(site sitespec.Site, owner *state.Service) error {
		own, ok := certs[site.Host]
		if !ok || site.Cert == "" {
			return nil
		}
		if own.Cert != site.Cert || own.Key != site.Key {
			return apierr.Invalid("host %s cannot have two certificates, %s of service %s and %s of service %w: name "+
				"one, at any of its sites", site.Host, own.Cert, s.Spec.Name, site.Cert, takenBy(owner))
		}
		return nil
	}
	for _, site := range sites {
		if err := sameCert(site, s); err != nil {
			return err
		}
		routes[site.Route()] = site
		if site.Cert != "" {
			certs[site.Host] = site
		}
	}
	for _, other := range v.Services() {
		if other.ID == s.ID {
			continue
		}
		for _, site := range claimedSites(other) {
			if own, ok := routes[site.Route()]; ok && !own.Standby && !site.Standby {
				return apierr.Conflict("service %s cannot have the site %s, because service %w has it: %s",
					s.Spec.Name, site.Route(), takenBy(other), takenSiteRemedy(s, other, site))
			}
			if err := sameCert(site, other); err != nil {
				return err
			}
		}
	}
	return nil
}

// takenBy returns a service's name as an error, to be wrapped with %w in an error which says that the service already
// has a site or a port. That attaches reason.TakenByService to the outer error.
func takenBy(s *state.Service) error {
	return reason.Public(s.Spec.Name).With(reason.Reason{Code: reason.TakenByService, ID: s.Spec.Name}).Err()
}

// takenSiteRemedy says what to do about a site that the service other already has. If other belongs to another stack,
// the stack of s is probably a staging stack, and must not take its site.
func takenSiteRemedy(s, other *state.Service, site sitespec.Site) string {
	stack, theirs := s.Spec.Labels[state.LabelStack], other.Spec.Labels[state.LabelStack]
	if stack != "" && theirs != "" && stack != theirs {
		return "give stack " + stack + " another domain, for example with `x-web: ${DOMAIN}:PORT` and --env-file"
	}
	return "remove it with `meshswarm service update --web-rm " + site.Route() + " " + other.Spec.Name + "`"
}

// checkWebPorts refuses ports for sites that are already in use. s is the new or changed service, whose spec is not
// stored yet, or nil.
func checkWebPorts(v state.View, s *state.Service, ports []uint16) error {
	s = cmp.Or(s, &state.Service{})
	for _, port := range ports {
		p := swarm.PortConfig{PublishedPort: uint32(port)}
		if e := s.Spec.EndpointSpec; e != nil && portConflict(map[portKey]bool{keyOf(p): true}, e.Ports, s) != nil {
			return apierr.Invalid("service %s has a site and also publishes port %d, at which every node serves "+
				"sites: remove that port from its `ports` (or --publish), since a site needs no published port",
				s.Spec.Name, port)
		}
		if err := checkPortHolders(v, s.ID, []swarm.PortConfig{p}); err != nil {
			return apierr.Invalid("sites need port %d on every node, but %w: free it, or move sites to other ports "+
				"with `meshswarm swarm update --web-http-port PORT --web-https-port PORT`", port, err)
		}
	}
	return nil
}

// webPorts returns the ports that the sites of all services but one need, each with one of these services.
func webPorts(v state.View, settings state.WebSettings, except string) map[uint16]*state.Service {
	ports := map[uint16]*state.Service{}
	for _, s := range v.Services() {
		if s.ID != except && len(ports) < 2 {
			web := state.AssignedWeb{Sites: claimedSites(s), Settings: settings, Challenges: v.NeedsChallenges(s)}
			for _, port := range web.Ports() {
				ports[port] = s
			}
		}
	}
	return ports
}

// checkNotWebPorts refuses published ports that the sites of other services need.
func checkNotWebPorts(v state.View, serviceID string, ports []swarm.PortConfig) error {
	settings := v.WebSettings()
	for _, p := range ports {
		port := uint16(p.PublishedPort)
		isWebPort := port == settings.HTTPPort || port == settings.HTTPSPort
		if state.Protocol(p) != swarm.PortConfigProtocolTCP || !isWebPort {
			continue
		}
		switch s := webPorts(v, settings, serviceID)[port]; {
		case s == nil:
		case len(claimedSites(s)) == 0:
			return apierr.Invalid("port '%d' is where the CA validates the certificate of service '%w': publish "+
				"another port, or %s", port, takenBy(s), validateByDNS)
		default:
			return apierr.Invalid("port '%d' is already in use by the swarm's sites, such as those of service '%w': "+
				"give the service a site with --web, or publish another port", port, takenBy(s))
		}
	}
	return nil
}

// checkWebSettings checks the new labels of the swarm.
func checkWebSettings(v state.View, labels map[string]string) error {
	settings, err := state.ParseWebSettings(labels)
	switch {
	case err != nil:
		return apierr.Invalid("%w", err)
	case reflect.DeepEqual(settings, v.WebSettings()):
		return nil
	}
	for _, port := range []uint16{settings.HTTPPort, settings.HTTPSPort} {
		if port >= firstAssignedPort && port <= lastAssignedPort {
			return apierr.Invalid("ports %d to %d are for services: choose another for sites", firstAssignedPort,
				lastAssignedPort)
		}
		if err := checkNotSwarmPort(v, port); err != nil {
			return err
		}
	}
	return checkWebPorts(v, nil, slices.Sorted(maps.Keys(webPorts(v, settings, ""))))
}

// checkNotSwarmPort refuses a new port for sites at which managers listen.
func checkNotSwarmPort(v state.View, port uint16) error {
	if now := v.WebSettings(); port == now.HTTPPort || port == now.HTTPSPort {
		return nil
	}
	if a := v.Access(); a != nil && uint32(a.Port) == uint32(port) {
		return apierr.Invalid("port %d is where the managers serve users: choose another for sites", port)
	}
	for _, n := range v.Nodes() {
		if strings.HasSuffix(n.ControlAddr, fmt.Sprintf(":%d", port)) {
			return apierr.Invalid("port %d is the control port of node %s: choose another for sites", port, n.Name())
		}
	}
	return nil
}

// siteWarnings warns, when a service gets its first sites, of the nodes that lack the privileges to open their ports.
// The other nodes serve the sites, and these will as soon as they are allowed to.
func siteWarnings(v state.View, s, old *state.Service) []string {
	ports := v.WebSettings().Ports(s.Sites())
	if len(ports) == 0 || len(old.Sites()) > 0 {
		return nil
	}
	var unable []string
	lowest := slices.Min(ports)
	for _, n := range v.Nodes() {
		if n.Answers() && lowest < n.MinPort {
			unable = append(unable, n.Name())
		}
	}
	if len(unable) == 0 {
		return nil
	}
	slices.Sort(unable)
	return []string{fmt.Sprintf("sites need port %d, which needs privileges on %s. To allow it, run this once "+
		"there:\n    %s\nOr use other ports: meshswarm swarm update --web-http-port 8000 --web-https-port 8443",
		lowest, strings.Join(unable, ", "), state.AllowPorts(uint32(lowest)))}
}

// siteWith returns a site of a service that uses a secret or config, if there is one.
func siteWith(s *state.Service, o state.Content) (found sitespec.Site, ok bool) {
	if o.Kind() != state.KindSecret {
		return found, false
	}
	for _, site := range claimedSites(s) {
		uses := func(name string) bool { return strings.EqualFold(name, o.Annotations().Name) }
		if uses(site.Auth) {
			return site, true
		} else if slices.ContainsFunc(site.Secrets(), uses) {
			found, ok = site, true
		}
	}
	return found, ok
}

// checkRotatedUsers refuses to rotate a site's password file to content that would lock everybody out. It also refuses
// to rotate a secret that holds a project's files.
func checkRotatedUsers(v state.View, old state.Content, data []byte) error {
	if a := old.Annotations(); a.Labels[state.LabelProjectPath] != "" {
		return apierr.Invalid("secret %s has the files of %s: change them there, and run `meshswarm deploy`", a.Name,
			a.Labels[state.LabelProjectPath])
	}
	for _, s := range v.Services() {
		if site, ok := siteWith(s, old); ok && strings.EqualFold(site.Auth, old.Annotations().Name) {
			if _, err := sitespec.ParseUsers(data); err != nil {
				return apierr.Invalid("secret %s has the users of site %s: %w", site.Auth, site.Route(), err)
			}
		}
	}
	return nil
}
