package sitespec

import "strings"

// Clients says which clients a site admits because of its domain.
type Clients int

const (
	// AnyClients is for a public domain, and for a site that has a guard or the option public.
	AnyClients Clients = iota
	// PrivateClients have private addresses. The domain is in .internal or .home.arpa.
	PrivateClients
	// LocalClients are tasks, or use a loopback address. The domain is in .localhost.
	LocalClients
)

// Guards say what a request has to pass before it reaches a site.
type Guards struct {
	// Allow, Auth and AuthURL are the sites whose options of these names apply: the site itself, one above it, or nil.
	// AuthURL's site also has the AuthHeaders.
	Allow, Auth, AuthURL *ServiceSite
	// Exempt is set if the site inherits no auth-url only because it leads to the service that answers it.
	Exempt  bool
	Clients Clients
}

// Any reports whether one of the three guards applies.
func (g Guards) Any() bool { return g.Allow != nil || g.Auth != nil || g.AuthURL != nil }

// GuardsOf returns the guards of each of a swarm's sites. served has one site for each route, and the results point
// into it.
//
// A path inherits each guard that it lacks from the closest site above it that has it, in any service. Inheritance ends
// at a site with the option public. Above a host's topmost path is the wildcard's site that would serve that path
// otherwise. A whole host inherits nothing. A redirect inherits only allow, and a fixed status nothing.
func GuardsOf(served []ServiceSite) []Guards {
	t := guardTable{served: served, byRoute: make(map[string]*ServiceSite, len(served))}
	for i := range served {
		t.byRoute[served[i].Route()] = &served[i]
	}

	all := make([]Guards, len(served))
	for i := range served {
		all[i] = t.guardsOf(&served[i])
	}
	return all
}

// guardTable is the state of GuardsOf.
type guardTable struct {
	served  []ServiceSite
	byRoute map[string]*ServiceSite
	// answering has the site that answers a site's auth-url, or nil if there is none.
	answering map[*ServiceSite]*ServiceSite
}

func (t *guardTable) guardsOf(s *ServiceSite) (g Guards) {
	if s.Status != 0 {
		return g
	}

	g.add(s)
	if s.Legacy {
		return g
	}
	for at := s; !at.Public; {
		at = t.above(at)
		if at == nil {
			break
		}
		g.add(at)
	}

	if !g.Any() && !s.Public {
		g.Clients = clientsOf(s.Host)
	}
	switch {
	case s.Redirect != "":
		g.Auth, g.AuthURL = nil, nil
	case g.AuthURL != nil && t.answersFor(s, g.AuthURL):
		g.AuthURL = nil
		g.Exempt = true
	}
	return g
}

// add takes the guards from a site that g does not have yet.
func (g *Guards) add(s *ServiceSite) {
	if g.Allow == nil && s.Allow != "" {
		g.Allow = s
	}
	if g.Auth == nil && s.Auth != "" {
		g.Auth = s
	}
	if g.AuthURL == nil && s.AuthURL != "" {
		g.AuthURL = s
	}
}

// above returns the site that would serve the path of s without it, or nil. It returns nil for a whole host.
func (t *guardTable) above(s *ServiceSite) *ServiceSite {
	if s.Path == "" {
		return nil
	}
	if found := t.closest(s.Host, parentPath(s.Path)); found != nil {
		return found
	}

	_, parent, hasParent := strings.Cut(s.Host, ".")
	if s.Wildcard() || !hasParent {
		return nil
	}
	return t.closest("*."+parent, s.Path)
}

// closest returns the site of a host with the longest path that is a prefix of path, or nil.
func (t *guardTable) closest(host, path string) *ServiceSite {
	for ; ; path = parentPath(path) {
		if found := t.byRoute[host+path]; found != nil || path == "" {
			return found
		}
	}
}

// parentPath returns a Site.Path without its last segment.
func parentPath(path string) string { return path[:max(strings.LastIndexByte(path, '/'), 0)] }

// answersFor reports whether s leads to the service that answers the auth-url of guarded. An application that answers
// its own auth-url does not count, because all of its paths would be open.
func (t *guardTable) answersFor(s, guarded *ServiceSite) bool {
	if s.Service == guarded.Service && s.Port == guarded.Port {
		return false
	}

	to, isKnown := t.answering[guarded]
	if !isKnown {
		if i, _, err := guarded.FindAuthSite(guarded.Stack, t.served); err == nil {
			to = &t.served[i]
		}
		if t.answering == nil {
			t.answering = map[*ServiceSite]*ServiceSite{}
		}
		t.answering[guarded] = to
	}
	return to != nil && s.Service == to.Service && s.Port == to.Port
}

// clientsOf returns the clients that a host admits by default.
func clientsOf(host string) Clients {
	isIn := func(domain string) bool { return host == domain || strings.HasSuffix(host, "."+domain) }
	switch {
	case isIn("localhost"):
		return LocalClients
	case isIn("internal"), isIn("home.arpa"):
		return PrivateClients
	}
	return AnyClients
}
