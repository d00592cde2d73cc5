package sitespec

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/textfile"
	"github.com/meshswarm/meshswarm/state/reason"
)

// ServiceSite is a site with the name of its service.
type ServiceSite struct {
	Service string
	*Site
	// Stack is the service's stack, or "". Only GuardsOf needs it, and Legacy.
	Stack string
	// Legacy is set if the site admits whom it did before guards were inherited: it has only its own guards, and its
	// domain is not private. That is so for Cluster.OpenRoutes.
	Legacy bool
}

// FindAuthSite returns the index of the site whose tasks answer AuthURL. The URL's host is the name of a service that
// has a site at the URL's port (byName), or else the host of a site. stack is the stack of s, or "": its services come
// first, and need no prefix. The error says what to do. It marks the parts of the URL as private, and so the route
// to which the URL leads.
//
// Any answer with status 200 admits the client, so no other site may stand in for one that is removed. Therefore a host
// never means a wildcard or a default site, nor a site with a path, whose requests would fall to a shorter one.
func (s Site) FindAuthSite(stack string, all []ServiceSite) (found int, byName bool, err error) {
	u, err := url.Parse(s.AuthURL)
	if err != nil {
		return 0, false, err
	}
	host := strings.ToLower(strings.TrimSuffix(u.Hostname(), "."))
	port, _ := strconv.Atoi(cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
	var ports []int // of the sites of the named service
	for _, name := range []string{stack + "_" + host, host} {
		found = -1
		for i, o := range all {
			if o.Port == 0 || !strings.EqualFold(o.Service, name) {
				continue
			}
			ports = append(ports, int(o.Port))
			if int(o.Port) == port && (found < 0 || o.Route() < all[found].Route()) {
				found = i
			}
		}
		if found >= 0 {
			return found, true, nil
		}
	}
	for i, o := range all {
		if o.Host != host || !strings.HasPrefix(u.Path+"/", o.Path+"/") {
			continue
		}
		if found < 0 || len(o.Path) > len(all[found].Path) {
			found = i
		}
	}
	urlHost, urlPort := reason.Private(host), reason.Private(strconv.Itoa(port))
	switch {
	case found < 0 && ports != nil:
		slices.Sort(ports)
		others := strings.ReplaceAll(strings.Trim(fmt.Sprint(slices.Compact(ports)), "[]"), " ", " and ")
		err = reason.Errorf("no service %s has a site with port %s, only with %s: correct the URL's port, or add a "+
			"site", urlHost, urlPort, others)
	case found < 0 && !strings.Contains(host, "."):
		err = reason.Errorf("no service %s has a site with port %s: give it one, such as "+
			"`x-web: auth.example.org:%[2]s`, or write STACK_%[1]s for a service of another stack", urlHost, urlPort)
	case found < 0:
		err = reason.Errorf("%s is not a site of this swarm, and nodes ask no server outside it: deploy the "+
			"authentication service first, with that site", reason.Private(host+u.EscapedPath()))
	case all[found].Path != "" || all[found].Redirect != "" || all[found].AuthURL != "":
		err = reason.Errorf("it leads to the site %s, which has a path, redirect or auth-url: name the "+
			"authentication service, as in http://SERVICE:PORT/PATH", reason.Private(all[found].Route()))
	case all[found].Status != 0:
		err = reason.Errorf("it leads to the site %s, which has a fixed status: name the authentication service, as "+
			"in http://SERVICE:PORT/PATH", reason.Private(all[found].Route()))
	default:
		return found, false, nil
	}
	return 0, false, reason.Errorf("auth-url: %w", err)
}

// htpasswdLine is a user with a hash of bcrypt. Its cost is at most 14, about a second.
var htpasswdLine = lazyregexp.New(`^([^:]+):(\$2[aby]\$(?:0[4-9]|1[0-4])\$[./A-Za-z0-9]+)$`)

const bcryptLength = 60

// ParseUsers reads the users of basic auth in the format of htpasswd, and returns their hashes by name. It accepts only
// bcrypt, because every node gets the hashes. The error has nothing of the content.
func ParseUsers(data []byte) (map[string]string, error) {
	const hint = "write a line for each user with `htpasswd -nB USER` (bcrypt, with a cost up to 14)"
	text, err := textfile.DecodeJoined(data)
	if err != nil {
		return nil, err
	}

	users := map[string]string{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if strings.Contains(line, ":$apr1$") || strings.Contains(line, ":{SHA}") {
			return nil, fmt.Errorf("line %d has a hash of MD5 or SHA-1: %s", i+1, hint)
		}
		m := htpasswdLine.FindStringSubmatch(line)
		if m == nil || len(m[2]) != bcryptLength {
			return nil, fmt.Errorf("line %d is not USER:HASH: %s", i+1, hint)
		}
		users[m[1]] = m[2]
	}
	if len(users) == 0 {
		return nil, errors.New("it has no user: " + hint)
	}
	return users, nil
}
