package sitespec

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxSites limits the sites of one service.
const maxSites = 1000

// Site is a route from a host name and a path to the tasks of a service.
type Site struct {
	// Host is in lower case, without a dot at its end. "*.NAME" stands for all names with one label before NAME.
	Host string `json:"Host"`
	// Path is "" for the whole host. Otherwise it begins with a slash, does not end with one, and matches whole
	// segments.
	Path string `json:"Path,omitempty"`
	// Port is where the tasks listen; 0 with Redirect or Status.
	Port uint16 `json:"Port,omitempty"`
	// HTTP: the site is served in plain HTTP only, and has no certificate.
	HTTP bool `json:"HTTP,omitempty"`
	// Strip: the tasks get requests without Path.
	Strip bool `json:"Strip,omitempty"`
	// H2C: the tasks speak HTTP/2 without TLS, as gRPC servers do.
	H2C bool `json:"H2C,omitempty"`
	// Log: the node that answers writes each request into its log.
	Log bool `json:"Log,omitempty"`
	// Standby: other services may have the route, too. The service without Standby serves it, or else the service with
	// the lowest ID.
	Standby bool `json:"Standby,omitempty"`
	// Redirect is the host to which all requests are redirected.
	Redirect string `json:"Redirect,omitempty"`
	// Auth is the name of the secret with the users of basic auth (ParseUsers).
	Auth string `json:"Auth,omitempty"`
	// Cert is the name of the secret with the host's own certificate chain, in PEM. Its key is in the secret Key, or
	// in Cert, too. It is valid for all sites of the host.
	Cert string `json:"Cert,omitempty"`
	Key  string `json:"Key,omitempty"`

	// TLS: the tasks speak HTTPS.
	TLS bool `json:"TLS,omitempty"`
	// Sticky: a client's requests go to the same task, as long as that serves.
	Sticky bool `json:"Sticky,omitempty"`
	// Timeout is how long a task may take to begin its response; 0 is for ever.
	Timeout time.Duration `json:"Timeout,omitempty"`
	// Compress: the node compresses responses.
	Compress bool `json:"Compress,omitempty"`
	// HSTS: responses tell browsers to use only HTTPS for the host.
	HSTS bool `json:"HSTS,omitempty"`
	// Headers are set in responses, and RequestHeaders in requests. Each is NAME:VALUE with a canonical name; one
	// without a value is removed.
	Headers        Lines `json:"Headers,omitempty"`
	RequestHeaders Lines `json:"RequestHeaders,omitempty"`
	// Allow has the subnets of the clients that are admitted; without one, all are.
	Allow Lines `json:"Allow,omitempty"`
	// AuthURL is asked whether to admit a request. The tasks get the AuthHeaders of its answer.
	AuthURL     string `json:"AuthURL,omitempty"`
	AuthHeaders Lines  `json:"AuthHeaders,omitempty"`
	// Default: the host also answers the clients that name no host, or one without a site.
	Default bool `json:"Default,omitempty"`
	// DNS: the leader keeps the host's address records pointed at nodes that can serve it.
	DNS bool `json:"DNS,omitempty"`

	// Status is the node's answer to every request, from 400 to 599; 0 for a site that is not blocked.
	Status int `json:"Status,omitempty"`
	// MaxBody limits the body of a request, in bytes; 0 is no limit.
	MaxBody int64 `json:"MaxBody,omitempty"`
	// Rate limits the requests of each client, as N/s, N/m or N/h. It also applies to the sites below Path that have no
	// rate of their own.
	Rate string `json:"Rate,omitempty"`
	// Public: the site has only its own guards, inherits none, and admits public clients to a private domain.
	Public bool `json:"Public,omitempty"`
	// Passive: requests neither wake a sleeping stack nor keep it awake. While it sleeps, the node answers them.
	Passive bool `json:"Passive,omitempty"`
}

// SiteError says which site an error is about, so that a command can point at its line in a Compose file. It adds
// nothing to the text of Err.
type SiteError struct {
	// Route is Site.Route. Option is the name of the option at fault, as ParseSite reads it, or "" for the whole site.
	Route, Option string
	Err           error
}

func (e *SiteError) Error() string { return e.Err.Error() }
func (e *SiteError) Unwrap() error { return e.Err }

// These expressions do not check lengths, because a counted repetition such as {1,63} costs every process about a
// kilobyte for each count.
var (
	hostLabel  = lazyregexp.New(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)
	sitePath   = lazyregexp.New(`^[A-Za-z0-9/._~@+-]*$`)
	secretName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9_.-]*$`)
)

// ParseSite reads HOST[/PATH]:PORT[,OPTION…]. A site with the option redirect or status has no port. The value of an
// option may be in double quotes, with the escapes of Go.
func ParseSite(text string) (Site, error) {
	s, err := parseSite(text)
	if err != nil {
		return Site{}, fmt.Errorf("site %q: %w", reason.Clip(text, 300), err)
	}
	return s, nil
}

func parseSite(text string) (s Site, err error) {
	fields := splitUnquoted(text, func(r rune) bool { return r == ',' })
	if strings.Contains(fields[0], "://") {
		return s, errors.New("leave out http:// and https://, as in shop.example.org:8080")
	}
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
	for i, field := range fields[1:] {
		name, value, hasValue := strings.Cut(field, "=")
		// A quote that is not closed would swallow the sites that follow. SetOption refuses a line break.
		if strings.Contains(value, `"`) && !strings.Contains(value, "\n") {
			value, err = strconv.Unquote(value)
			if err != nil || !strings.HasSuffix(field, `"`) {
				return s, fmt.Errorf(`option %s: put the whole value in double quotes, and write \" and \\ in it`,
					reason.Clip(name, 64))
			}
		}
		err := s.SetOption(name, value, hasValue)
		if err == nil {
			continue
		}
		if hasValue {
			return s, err
		}
		// A field without "=" may be the rest of the value before it.
		if before, _, _ := strings.Cut(fields[i], "="); slices.Contains(listOptions, before) {
			return s, fmt.Errorf("%w; for several values, repeat the option: %s=A,%[2]s=B", err, before)
		}
		return s, s.afterHeader(err)
	}
	return s, s.Check()
}

// afterHeader adds a hint to an error about text that may be the rest of one of the site's headers.
func (s Site) afterHeader(err error) error {
	if s.Headers == "" && s.RequestHeaders == "" {
		return err
	}
	return fmt.Errorf(`%w; put a header with a space or a comma in double quotes: header="NAME:VALUE"`, err)
}

// splitUnquoted splits a text at each separator that is not between double quotes.
func splitUnquoted(text string, separator func(rune) bool) (parts []string) {
	start, quoted, escaped := 0, false, false
	for i, r := range text {
		switch {
		case escaped:
			escaped = false
		case r == '"':
			quoted = !quoted
		case quoted:
			escaped = r == '\\'
		case separator(r):
			parts = append(parts, text[start:i])
			start = i + len(string(r))
		}
	}
	return append(parts, text[start:])
}

// ParseRoute reads HOST[/PATH], and returns them as a Site has them.
func ParseRoute(text string) (host, prefix string, err error) {
	host, prefix, _ = strings.Cut(text, "/")
	name, wildcard := strings.CutPrefix(host, "*.")
	if host, err = ParseHost(name); err != nil {
		return "", "", err
	}
	if wildcard {
		host = "*." + host
	}
	prefix = strings.TrimSuffix("/"+prefix, "/")
	if !isSitePath(prefix) {
		return "", "", errors.New("the path is a prefix such as /api, of letters, digits and . _ ~ @ + -")
	}
	return host, prefix, nil
}

// isSitePath reports whether a text can be Site.Path.
func isSitePath(p string) bool {
	if p == "" {
		return true
	}
	isClean := p != "/" && path.Clean(p) == p
	return isClean && len(p) <= 255 && sitePath.MatchString(p)
}

// ParseHost reads a host name without a wildcard, and returns it as a Site has it.
func ParseHost(text string) (string, error) {
	if strings.Contains(text, "://") {
		return "", errors.New("leave out http:// and https://, and write only the host name")
	}
	if strings.Contains(text, "*") {
		return "", errors.New("a wildcard stands only for the first label of a site's host, as in *.example.org")
	}
	host := strings.ToLower(strings.TrimSuffix(text, "."))
	isWrongLabel := func(l string) bool { return len(l) > 63 || !hostLabel.MatchString(l) }
	if len(host) > 253 || slices.ContainsFunc(strings.Split(host, "."), isWrongLabel) {
		return "", errors.New("a host name has letters, digits, hyphens and dots; " +
			"write an international one as xn--…")
	}
	return host, nil
}

// Wildcard reports whether the host is "*.NAME".
func (s Site) Wildcard() bool { return strings.HasPrefix(s.Host, "*.") }

// Route returns HOST[/PATH], which only one site of a swarm has, apart from those on standby.
func (s Site) Route() string { return s.Host + s.Path }

// String returns the site as ParseSite reads it.
func (s Site) String() string {
	var text strings.Builder
	text.WriteString(s.Route())
	if s.Port != 0 {
		text.WriteString(":" + strconv.Itoa(int(s.Port)))
	}
	for _, o := range siteOptions {
		for _, value := range o.values(&s) {
			text.WriteString("," + o.name)
			if o.form != "" {
				text.WriteString("=" + quoteIfNeeded(value))
			}
		}
	}
	return text.String()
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

// ParseSites reads a service's sites, which are separated by spaces.
func ParseSites(value string) ([]Site, error) {
	var out []Site
	routes := map[string]bool{}
	for _, text := range splitUnquoted(value, unicode.IsSpace) {
		if text == "" {
			continue
		}
		s, err := ParseSite(text)
		switch {
		case err != nil && len(out) > 0:
			return nil, out[len(out)-1].afterHeader(err)
		case err != nil:
			return nil, err
		case routes[s.Route()]:
			return nil, &SiteError{Route: s.Route(), Err: fmt.Errorf("site %s is listed twice", s.Route())}
		case len(out) == maxSites:
			return nil, fmt.Errorf("a service can have %d sites", maxSites)
		}
		out = append(out, s)
		routes[s.Route()] = true
	}
	blockInPlainHTTP(out)
	return out, nil
}

// FormatSites returns sites as ParseSites reads them.
func FormatSites(sites []Site) string {
	texts := make([]string, len(sites))
	for i, s := range sites {
		texts[i] = s.String()
	}
	return strings.Join(texts, " ")
}
