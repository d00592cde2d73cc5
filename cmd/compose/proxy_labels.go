package compose

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// noteProxyLabels points out labels for Traefik or caddy-docker-proxy. It suggests sites only if it understands all of
// these labels, because an unknown label may be what keeps a part of the service private.
func noteProxyLabels(l *load, name string, s *types.ServiceConfig, serviceLabels map[string]string) {
	p := proxyLabels{labels: map[string]string{}}
	maps.Copy(p.labels, s.Labels)
	maps.Copy(p.labels, serviceLabels)
	if !p.read() {
		return
	}
	const found = "service %s has labels for a proxy, which the swarm's sites do not read; to do without the proxy, "
	at := []string{"services", name}
	if p.unknown != nil {
		l.noteAt(at, found+"translate them by hand, since a plain site would not honor %s: see \"Coming from "+
			"Traefik or Caddy\" in docs/guides/sites.md", name, strings.Join(p.unknown, ", "))
	} else {
		l.noteAt(at, found+"write `%s: %s`", name, webKey, siteList(p.sites(s.Expose)))
	}
}

// proxyLabels is what the labels of one service tell a proxy.
type proxyLabels struct {
	labels       map[string]string
	routes       []string
	port, scheme string
	sticky       bool
	// unknown has the keys of the labels that a plain site would not honor.
	unknown []string
}

var (
	traefikRouter     = lazyregexp.New(`^traefik\.http\.routers\.[^.]+\.(.+)$`)
	traefikBalancer   = lazyregexp.New(`^traefik\.http\.services\.[^.]+\.loadbalancer\.(.+)$`)
	traefikEntryPoint = lazyregexp.New(`(?i)^(web|web-?secure|https?)$`)
	caddyLabel        = lazyregexp.New(`^(caddy(?:_\d+)?)(?:\.(?:\d+_)?(.+))?$`)
	caddyUpstreams    = lazyregexp.New(`^\{\{ *upstreams(?: (https?|h2c))?(?: (\d+))? *\}\}$`)
)

// read reports whether the labels make a proxy send requests to the service.
func (p *proxyLabels) read() (routed bool) {
	traefik := !strings.EqualFold(p.labels["traefik.enable"], "false")
	for _, key := range slices.Sorted(maps.Keys(p.labels)) {
		value := strings.TrimSpace(p.labels[key])
		lower := strings.ToLower(key)
		known := true
		if m := traefikRouter.FindStringSubmatch(lower); m != nil && traefik {
			routed = routed || m[1] == "rule"
			known = p.readRouter(m[1], value)
		} else if m := traefikBalancer.FindStringSubmatch(lower); m != nil && traefik {
			known = p.readBalancer(m[1], value)
		} else if m := caddyLabel.FindStringSubmatch(key); m != nil {
			namesSite := m[2] == "" && value != ""
			routed = routed || namesSite
			known = p.readCaddy(m[1], m[2], value)
		}
		if !known {
			p.unknown = append(p.unknown, key)
		}
	}
	return routed
}

// readRouter reads a setting of one of Traefik's routers. Like the other readers, it reports whether a site can do
// the same.
func (p *proxyLabels) readRouter(setting, value string) bool {
	switch setting {
	case "rule":
		return p.readRule(value)
	case "entrypoints": // any other may listen only on a private address
		return each(value, traefikEntryPoint.MatchString)
	case "middlewares":
		return each(value, p.harmlessMiddleware)
	case "service":
		return !strings.Contains(value, "@") // such as Traefik's own dashboard
	case "priority", "tls", "tls.certresolver":
		return true
	}
	return strings.HasPrefix(setting, "tls.domains")
}

// harmlessMiddleware reports whether the service's own labels define a middleware as one that protects nothing.
func (p *proxyLabels) harmlessMiddleware(name string) bool {
	name = strings.TrimSuffix(strings.TrimSuffix(name, "@docker"), "@swarm")
	for key := range p.labels {
		if kind, ok := strings.CutPrefix(key, "traefik.http.middlewares."+name+"."); ok {
			kind, _, _ = strings.Cut(strings.ToLower(kind), ".")
			return kind == "redirectscheme" || kind == "compress"
		}
	}
	return false
}

// The parts of a plain rule, which has only hosts and at most one path. Spaces have been removed.
const (
	ruleValue  = "[`\"][^`\"]+[`\"]"
	ruleHost   = `Host\(` + ruleValue + `(?:,` + ruleValue + `)*\)`
	ruleEither = ruleHost + `(?:\|\|` + ruleHost + `)*`
	ruleHosts  = `(?:` + ruleHost + `|\(` + ruleEither + `\))`
	rulePath   = `PathPrefix\(` + ruleValue + `\)`
)

var (
	plainRule = lazyregexp.New(
		`^(?:` + ruleEither + `|` + ruleHosts + `(?:&&` + rulePath + `)?|` + rulePath + `&&` + ruleHosts + `)$`)
	pathInRule  = lazyregexp.New(rulePath)
	valueInRule = lazyregexp.New(ruleValue)
	ruleSpaces  = lazyregexp.New(`\s*(&&|\|\||[(),])\s*`)
)

func (p *proxyLabels) readRule(rule string) bool {
	rule = ruleSpaces.ReplaceAllString(rule, "$1")
	if !plainRule.MatchString(rule) {
		return false
	}
	path := strings.Trim(valueInRule.FindString(pathInRule.FindString(rule)), "`\"")
	if path != "" && path[0] != '/' {
		return false
	}
	for _, host := range valueInRule.FindAllString(pathInRule.ReplaceAllString(rule, ""), -1) {
		if !p.addRoute(strings.Trim(host, "`\""), path) {
			return false
		}
	}
	return true
}

func (p *proxyLabels) readBalancer(setting, value string) bool {
	switch {
	case setting == "server.port":
		return setOnce(&p.port, value)
	case setting == "server.scheme":
		return setOnce(&p.scheme, value)
	case strings.HasPrefix(setting, "sticky"):
		p.sticky = p.sticky || value != "false"
	}
	return true
}

// readCaddy reads a directive of one of Caddy's site blocks, or the block's addresses if the directive is empty.
func (p *proxyLabels) readCaddy(block, directive, value string) bool {
	switch directive {
	case "":
		return p.proxies(block) && each(value, func(host string) bool { return p.addRoute(host, "") })
	case "reverse_proxy":
		m := caddyUpstreams.FindStringSubmatch(value)
		return m != nil && setOnce(&p.scheme, cmp.Or(m[1], "http")) && setOnce(&p.port, cmp.Or(m[2], "80"))
	}
	return directive == "encode"
}

// proxies reports whether a site block of Caddy passes on requests at all.
func (p *proxyLabels) proxies(block string) bool {
	for key := range p.labels {
		if m := caddyLabel.FindStringSubmatch(key); m != nil && m[1] == block && m[2] == "reverse_proxy" {
			return true
		}
	}
	return false
}

func (p *proxyLabels) addRoute(host, path string) bool {
	if strings.Contains(host, "/") { // for Caddy, that is this one path and nothing below it
		return false
	}
	host, path, err := sitespec.ParseRoute(host + path)
	if err == nil && !slices.Contains(p.routes, host+path) {
		p.routes = append(p.routes, host+path)
	}
	return err == nil
}

// sites returns the routes as sites. If the labels name no port, the proxy takes the one that the service exposes.
func (p *proxyLabels) sites(expose []string) (sites []string) {
	target := cmp.Or(p.port, "PORT")
	if p.port == "" && len(expose) == 1 {
		target, _, _ = strings.Cut(expose[0], "/")
	}
	target += map[string]string{"https": ",tls", "h2c": ",h2c"}[p.scheme]
	if p.sticky {
		target += ",sticky"
	}
	for _, route := range p.routes {
		sites = append(sites, route+":"+target)
	}
	return sites
}

// setOnce sets a value, and reports whether it agrees with an earlier one.
func setOnce(field *string, value string) bool {
	*field = cmp.Or(*field, value)
	return *field == value
}

// each reports whether all items of a list, separated by commas or spaces, are ok.
func each(list string, ok func(string) bool) bool {
	for item := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		if !ok(item) {
			return false
		}
	}
	return true
}
