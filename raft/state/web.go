package state

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	// LabelWeb is the label with a service's sites, separated by spaces. ParseSite has the form of one.
	LabelWeb = "meshswarm.web"
	// WebLevel is the level from which on all nodes serve sites.
	WebLevel = 3
	// maxSites limits the sites of one service.
	maxSites = 1000
)

// Site is a route from a host name and a path to the tasks of a service.
type Site struct {
	// Host is in lower case, without a dot at its end.
	Host string `json:"Host"`
	// Path is "" for the whole host. Otherwise it begins with a slash, does not end with one, and matches whole
	// segments.
	Path string `json:"Path,omitempty"`
	// Port is where the tasks listen; 0 with Redirect.
	Port uint16 `json:"Port,omitempty"`
	// HTTP: the site is served in plain HTTP only, and has no certificate.
	HTTP bool `json:"HTTP,omitempty"`
	// Strip: the tasks get requests without Path.
	Strip bool `json:"Strip,omitempty"`
	// H2C: the tasks speak HTTP/2 without TLS, as gRPC servers do.
	H2C bool `json:"H2C,omitempty"`
	// Log: the node that answers writes each request into its log.
	Log bool `json:"Log,omitempty"`
	// Standby: other services may have the route, too. One without Standby serves it, or else the one with the lowest
	// ID. It needs DeployLevel.
	Standby bool `json:"Standby,omitempty"`
	// Redirect is the host to which all requests are redirected.
	Redirect string `json:"Redirect,omitempty"`
	// Auth is the name of the secret with the users of basic auth (ParseUsers).
	Auth string `json:"Auth,omitempty"`
	// Cert is the name of the secret with the host's own certificate chain, in PEM. Its key is in the secret Key, or
	// in Cert, too. It is valid for all sites of the host.
	Cert string `json:"Cert,omitempty"`
	Key  string `json:"Key,omitempty"`
}

// These check no lengths: each count in an expression costs every process a kilobyte.
var (
	hostLabel  = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)
	sitePath   = regexp.MustCompile(`^[A-Za-z0-9/._~@+-]*$`)
	secretName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]*$`)
)

// siteOption is an option of a site: a flag, or a value.
type siteOption struct {
	name  string
	flag  *bool
	value *string
}

func (s *Site) options() []siteOption {
	return []siteOption{
		{"http", &s.HTTP, nil}, {"strip", &s.Strip, nil}, {"h2c", &s.H2C, nil}, {"log", &s.Log, nil},
		{"redirect", nil, &s.Redirect}, {"auth", nil, &s.Auth}, {"cert", nil, &s.Cert}, {"key", nil, &s.Key},
		{"standby", &s.Standby, nil},
	}
}

// ParseSite reads HOST[/PATH]:PORT[,OPTION…]. A site with the option redirect has no port.
func ParseSite(text string) (Site, error) {
	s, err := parseSite(text)
	if err != nil {
		return Site{}, fmt.Errorf("site %q: %w", Clip(text, 300), err)
	}
	return s, nil
}

func parseSite(text string) (s Site, err error) {
	if strings.Contains(text, "://") {
		return s, errors.New("leave out http:// and https://, as in shop.example.org:8080")
	}
	fields := strings.Split(text, ",")
	route, port, hasPort := strings.Cut(fields[0], ":")
	if hasPort {
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil || n == 0 {
			return s, errors.New("write HOST[/PATH]:PORT, with the port on which the tasks listen")
		}
		s.Port = uint16(n)
	}
	if s.Host, s.Path, err = ParseRoute(route); err != nil {
		return s, err
	}
	for _, field := range fields[1:] {
		if err := s.setOption(field); err != nil {
			return s, err
		}
	}
	if s.Redirect != "" {
		if s.Redirect, err = parseHost(s.Redirect); err != nil {
			return s, fmt.Errorf("redirect: %w", err)
		}
	}
	return s, s.check()
}

// ParseRoute reads HOST[/PATH], and returns them as a Site has them.
func ParseRoute(text string) (host, prefix string, err error) {
	host, prefix, _ = strings.Cut(text, "/")
	if host, err = parseHost(host); err != nil {
		return "", "", err
	}
	prefix = strings.TrimSuffix("/"+prefix, "/")
	if len(prefix) > 255 || !sitePath.MatchString(prefix) ||
		prefix != "" && (path.Clean(prefix) != prefix || prefix == "/") {
		return "", "", errors.New("the path is a prefix such as /api, of letters, digits and . _ ~ @ + -")
	}
	return host, prefix, nil
}

func parseHost(text string) (string, error) {
	if strings.HasPrefix(text, "*") {
		return "", errors.New("wildcards are not supported: list each name")
	}
	host := strings.ToLower(strings.TrimSuffix(text, "."))
	if len(host) > 253 || slices.ContainsFunc(strings.Split(host, "."), func(l string) bool {
		return len(l) > 63 || !hostLabel.MatchString(l)
	}) {
		return "", errors.New("a host name has letters, digits, hyphens and dots; " +
			"write an international one as xn--…")
	}
	return host, nil
}

func (s *Site) setOption(field string) error {
	name, value, hasValue := strings.Cut(field, "=")
	for _, o := range s.options() {
		switch {
		case o.name != name:
			continue
		case o.flag != nil && hasValue:
			return fmt.Errorf("option %s takes no value", name)
		case o.flag != nil:
			*o.flag = true
		case *o.value != "":
			return fmt.Errorf("option %s is there twice", name)
		case !secretName.MatchString(value):
			return fmt.Errorf("option %s needs a name: %[1]s=NAME", name)
		default:
			*o.value = value
		}
		return nil
	}
	return fmt.Errorf("unknown option %q: there are http, strip, h2c, log, standby, redirect=HOST, auth=SECRET, "+
		"cert=SECRET and key=SECRET", Clip(name, 64))
}

// check refuses options that contradict each other, or would have no effect.
func (s Site) check() error {
	_, notIP := netip.ParseAddr(s.Host)
	switch {
	case s.Redirect == "" && s.Port == 0:
		return fmt.Errorf("add the port on which the tasks listen, as in %s:8080", s.Route())
	case s.Redirect != "" && (s.Port != 0 || s.H2C || s.Auth != ""):
		return errors.New("a redirect reaches no task: leave out the port, h2c and auth")
	case s.Redirect == s.Host:
		return errors.New("it would redirect to itself")
	case s.Strip && s.Path == "":
		return errors.New("strip needs a path to take off")
	case s.Key != "" && s.Cert == "":
		return errors.New("key needs cert=SECRET, too")
	case s.HTTP && s.Cert != "":
		return errors.New("a site with the option http has no certificate")
	case notIP == nil && !s.HTTP:
		return errors.New("HTTPS needs a host name: add the option http for an address")
	}
	return nil
}

// Route returns HOST[/PATH], which only one site of a swarm has, apart from those on standby.
func (s Site) Route() string { return s.Host + s.Path }

// String returns the site as ParseSite reads it.
func (s Site) String() string {
	text := s.Route()
	if s.Port != 0 {
		text += ":" + strconv.Itoa(int(s.Port))
	}
	for _, o := range s.options() {
		if o.flag != nil && *o.flag {
			text += "," + o.name
		} else if o.value != nil && *o.value != "" {
			text += "," + o.name + "=" + *o.value
		}
	}
	return text
}

// Secrets returns the names of the secrets that the site uses.
func (s Site) Secrets() []string {
	return slices.DeleteFunc([]string{s.Auth, s.Cert, s.Key}, func(name string) bool { return name == "" })
}

// WithSecrets returns the site with other names for its secrets.
func (s Site) WithSecrets(rename func(string) string) Site {
	for _, name := range []*string{&s.Auth, &s.Cert, &s.Key} {
		if *name != "" {
			*name = rename(*name)
		}
	}
	return s
}

// MergeSites adds sites to a list, which it may change. Each replaces the one with its route.
func MergeSites(list []Site, add ...Site) []Site {
	for _, s := range add {
		if i := slices.IndexFunc(list, func(o Site) bool { return o.Host == s.Host && o.Path == s.Path }); i >= 0 {
			list[i] = s
		} else {
			list = append(list, s)
		}
	}
	return list
}

// ParseSites reads the value of LabelWeb.
func ParseSites(value string) ([]Site, error) {
	var out []Site
	routes := map[string]bool{}
	for text := range strings.FieldsSeq(value) {
		s, err := ParseSite(text)
		switch {
		case err != nil:
			return nil, err
		case routes[s.Route()]:
			return nil, fmt.Errorf("site %s is listed twice", s.Route())
		case len(out) == maxSites:
			return nil, fmt.Errorf("a service can have %d sites", maxSites)
		}
		out, routes[s.Route()] = append(out, s), true
	}
	return out, nil
}

// FormatSites returns the value of LabelWeb.
func FormatSites(sites []Site) string {
	texts := make([]string, len(sites))
	for i, s := range sites {
		texts[i] = s.String()
	}
	return strings.Join(texts, " ")
}

// SitesOf returns the sites in a service's labels, which ParseSites has accepted.
func SitesOf(labels map[string]string) []Site {
	if labels[LabelWeb] == "" {
		return nil
	}
	sites, _ := ParseSites(labels[LabelWeb])
	return sites
}

// Sites returns the sites that a service has now: none once it is removed.
func (s *Service) Sites() []Site {
	if s == nil || s.PendingDelete {
		return nil
	}
	return SitesOf(s.Spec.Labels)
}

// Labels of the swarm with its WebSettings.
const (
	LabelWebHTTPPort  = "meshswarm.web.http-port"
	LabelWebHTTPSPort = "meshswarm.web.https-port"
	// LabelWebTrustedProxies has addresses and subnets, separated by commas.
	LabelWebTrustedProxies = "meshswarm.web.trusted-proxies"
)

// WebSettings are the same for all sites of a swarm.
type WebSettings struct {
	HTTPPort  uint16 `json:"HTTPPort"`
	HTTPSPort uint16 `json:"HTTPSPort"`
	// TrustedProxies are the clients whose X-Forwarded-* headers are believed.
	TrustedProxies []netip.Prefix `json:"TrustedProxies,omitempty"`
}

// ParseWebSettings reads the labels of the swarm. With an error it returns the defaults.
func ParseWebSettings(labels map[string]string) (WebSettings, error) {
	defaults := WebSettings{HTTPPort: 80, HTTPSPort: 443}
	s := defaults
	for label, port := range map[string]*uint16{LabelWebHTTPPort: &s.HTTPPort, LabelWebHTTPSPort: &s.HTTPSPort} {
		n, err := strconv.ParseUint(cmp.Or(labels[label], strconv.Itoa(int(*port))), 10, 16)
		if err != nil || n == 0 {
			return defaults, fmt.Errorf("%q is no port for sites: write one from 1 to 65535", Clip(labels[label], 64))
		}
		*port = uint16(n)
	}
	if s.HTTPPort == s.HTTPSPort {
		return defaults, fmt.Errorf("HTTP and HTTPS cannot both have port %d", s.HTTPPort)
	}
	for text := range strings.FieldsSeq(strings.ReplaceAll(labels[LabelWebTrustedProxies], ",", " ")) {
		p, err := netip.ParsePrefix(text)
		if a, notAddr := netip.ParseAddr(text); notAddr == nil {
			p, err = a.Unmap().Prefix(a.Unmap().BitLen())
		}
		if err != nil {
			return defaults, fmt.Errorf("%q is no trusted proxy: write an IP address, or a subnet such as 10.0.0.0/8",
				Clip(text, 64))
		}
		s.TrustedProxies = append(s.TrustedProxies, p.Masked())
	}
	return s, nil
}

// WebSettings returns the swarm's.
func (v View) WebSettings() WebSettings {
	var labels map[string]string
	if c := v.Cluster(); c != nil {
		labels = c.Spec.Labels
	}
	s, _ := ParseWebSettings(labels) // the managers have accepted them
	return s
}

// Ports returns the ports that all nodes open for some sites.
func (w WebSettings) Ports(sites []Site) []uint16 {
	switch {
	case len(sites) == 0:
		return nil
	case slices.ContainsFunc(sites, func(s Site) bool { return !s.HTTP }):
		return []uint16{w.HTTPPort, w.HTTPSPort}
	}
	return []uint16{w.HTTPPort}
}

// URL returns the address of a site for a browser.
func (w WebSettings) URL(s Site) string {
	scheme, port, usual := "https://", w.HTTPSPort, uint16(443)
	if s.HTTP {
		scheme, port, usual = "http://", w.HTTPPort, 80
	}
	if port == usual {
		return scheme + s.Route()
	}
	return fmt.Sprintf("%s%s:%d%s", scheme, s.Host, port, s.Path)
}

// AssignedWeb is what every node needs to serve the sites of one service.
type AssignedWeb struct {
	Sites    []Site      `json:"Sites"`
	Settings WebSettings `json:"Settings"`
	// Users has the result of ParseUsers for each Site.Auth. A site whose secret is missing admits nobody.
	Users map[string]map[string]string `json:"Users,omitempty"`
}

// htpasswdLine is a user with a hash of bcrypt. Its cost is at most 14, about a second.
var htpasswdLine = regexp.MustCompile(`^([^:]+):(\$2[aby]\$(?:0[4-9]|1[0-4])\$[./A-Za-z0-9]+)$`)

const bcryptLength = 60

// ParseUsers reads the users of basic auth in the format of htpasswd, and returns their hashes by name. It accepts
// only bcrypt, because every node gets them. The error has nothing of the content.
func ParseUsers(data []byte) (map[string]string, error) {
	const hint = "write a line for each user with `htpasswd -nB USER` (bcrypt, with a cost up to 14)"
	users := map[string]string{}
	for i, line := range strings.Split(string(data), "\n") {
		// A byte order mark would become part of a name. Files that were joined have one each.
		if line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")); line == "" || line[0] == '#' {
			continue
		}
		m := htpasswdLine.FindStringSubmatch(line)
		if strings.Contains(line, ":$apr1$") || strings.Contains(line, ":{SHA}") {
			return nil, fmt.Errorf("line %d has a hash of MD5 or SHA-1: %s", i+1, hint)
		} else if m == nil || len(m[2]) != bcryptLength {
			return nil, fmt.Errorf("line %d is not USER:HASH: %s", i+1, hint)
		}
		users[m[1]] = m[2]
	}
	if len(users) == 0 {
		return nil, errors.New("it has no user: " + hint)
	}
	return users, nil
}

// AssignedWeb returns the sites of a service for the nodes, nil if it has none.
func (v View) AssignedWeb(s *Service) *AssignedWeb {
	sites := s.Sites()
	if len(sites) == 0 {
		return nil
	}
	w := &AssignedWeb{Sites: sites, Settings: v.WebSettings()}
	for _, site := range sites {
		if site.Auth == "" || w.Users[site.Auth] != nil {
			continue
		}
		if secret := v.SecretByName(site.Auth); secret != nil {
			if w.Users == nil {
				w.Users = map[string]map[string]string{}
			}
			w.Users[site.Auth], _ = ParseUsers(secret.Spec.Data)
		}
	}
	return w
}

// ServedSites calls each for the sites of all services, except those on standby whose route another service has.
func (v View) ServedSites(each func(*Service, Site)) {
	served := map[string]bool{}
	for _, standby := range []bool{false, true} {
		for _, s := range v.Services() {
			for _, site := range s.Sites() {
				if site.Standby == standby && !served[site.Route()] {
					served[site.Route()] = true
					each(s, site)
				}
			}
		}
	}
}
