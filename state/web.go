package state

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// Labels of the swarm with its WebSettings.
const (
	LabelWebHTTPPort  = "meshswarm.web.http-port"
	LabelWebHTTPSPort = "meshswarm.web.https-port"
	// LabelWebTrustedProxies and LabelWebProxyProtocolFrom have addresses and subnets, separated by commas.
	LabelWebTrustedProxies    = "meshswarm.web.trusted-proxies"
	LabelWebProxyProtocolFrom = "meshswarm.web.proxy-protocol-from"
)

// WebSettings are the same for all sites of a swarm.
type WebSettings struct {
	HTTPPort  uint16 `json:"HTTPPort"`
	HTTPSPort uint16 `json:"HTTPSPort"`
	// TrustedProxies are the clients whose X-Forwarded-* headers are believed.
	TrustedProxies []netip.Prefix `json:"TrustedProxies,omitempty"`
	// ProxyProtocolFrom are the load balancers that must send the PROXY protocol. Their HTTP headers are never
	// believed.
	ProxyProtocolFrom []netip.Prefix `json:"ProxyProtocolFrom,omitempty"`
}

// ParseWebSettings reads the labels of the swarm. With an error it returns the defaults.
func ParseWebSettings(labels map[string]string) (WebSettings, error) {
	defaults := WebSettings{HTTPPort: 80, HTTPSPort: 443}
	s := defaults
	for label, port := range map[string]*uint16{LabelWebHTTPPort: &s.HTTPPort, LabelWebHTTPSPort: &s.HTTPSPort} {
		n, err := strconv.ParseUint(cmp.Or(labels[label], strconv.Itoa(int(*port))), 10, 16)
		if err != nil || n == 0 {
			return defaults, fmt.Errorf("%q is no port for sites: write one from 1 to 65535",
				reason.Clip(labels[label], 64))
		}
		*port = uint16(n)
	}
	if s.HTTPPort == s.HTTPSPort {
		return defaults, fmt.Errorf("HTTP and HTTPS cannot both have port %d", s.HTTPPort)
	}
	var err error
	if s.TrustedProxies, err = parseSubnets(labels[LabelWebTrustedProxies], "trusted proxy"); err != nil {
		return defaults, err
	}
	if s.ProxyProtocolFrom, err = parseSubnets(labels[LabelWebProxyProtocolFrom], "load balancer"); err != nil {
		return defaults, err
	}
	return s, nil
}

// parseSubnets reads a list of addresses and subnets. what names one of them in the error.
func parseSubnets(list, what string) (subnets []netip.Prefix, err error) {
	for text := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		p, err := sitespec.ParseSubnet(text)
		if err != nil {
			return nil, fmt.Errorf("%q is no %s: write an IP address, or a subnet such as 10.0.0.0/8",
				reason.Clip(text, 64), what)
		}
		subnets = append(subnets, p)
	}
	return subnets, nil
}

// WebSettings returns the swarm's settings for sites.
func (v View) WebSettings() WebSettings {
	var labels map[string]string
	if c := v.Cluster(); c != nil {
		labels = c.Spec.Labels
	}
	s, _ := ParseWebSettings(labels) // the managers have accepted them
	return s
}

// Ports returns the ports that all nodes open to serve these sites.
func (w WebSettings) Ports(sites []sitespec.Site) []uint16 {
	switch {
	case len(sites) == 0:
		return nil
	case slices.ContainsFunc(sites, func(s sitespec.Site) bool { return !s.HTTP }):
		return []uint16{w.HTTPPort, w.HTTPSPort}
	}
	return []uint16{w.HTTPPort}
}

// URL returns the address of a site for a browser.
func (w WebSettings) URL(s sitespec.Site) string {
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
	Sites    []sitespec.Site `json:"Sites"`
	Settings WebSettings     `json:"Settings"`
	// Users has the result of sitespec.ParseUsers for each sitespec.Site.Auth. A site whose secret is missing admits
	// nobody.
	Users map[string]map[string]string `json:"Users,omitempty"`
	// Inherits is false only in the assignments that a node has stored before level 7: all sites are Legacy then. Open
	// has the service's part of Cluster.OpenRoutes.
	Inherits bool     `json:"Inherits,omitempty"`
	Open     []string `json:"Open,omitempty"`
	// Pools are the swarm's own addresses, if a site has the option allow and Service.AllowsByPool is set. The option
	// then admits tasks only by a subnet that lies inside one of them.
	Pools []netip.Prefix `json:"Pools,omitempty"`
	// Challenges is View.NeedsChallenges. Sites may then be empty.
	Challenges bool `json:"Challenges,omitempty"`
	// Unavailable makes the node answer with an error, when it answers for the service's passive sites. It is never set
	// for a service without one.
	Unavailable bool `json:"Unavailable,omitempty"`
}

// Ports returns the ports that all nodes open for the service.
func (w *AssignedWeb) Ports() []uint16 {
	if w.Challenges {
		return []uint16{w.Settings.HTTPPort, w.Settings.HTTPSPort}
	}
	return w.Settings.Ports(w.Sites)
}

// AssignedWeb returns the sites of a service for the nodes, nil if it needs no web port.
func (v View) AssignedWeb(s *Service) *AssignedWeb {
	sites, challenges := s.Sites(), v.NeedsChallenges(s)
	if len(sites) == 0 && !challenges {
		return nil
	}
	w := &AssignedWeb{Sites: sites, Settings: v.WebSettings(), Inherits: true, Challenges: challenges}
	if s.AllowsByPool && slices.ContainsFunc(sites, func(site sitespec.Site) bool { return site.Allow != "" }) {
		w.Pools = v.ownSubnets()
	}
	if slices.ContainsFunc(sites, func(site sitespec.Site) bool { return site.Passive }) {
		w.Unavailable = v.isUnavailable(s)
	}

	for _, site := range sites {
		if _, isOpen := slices.BinarySearch(v.OpenRoutes(), site.Route()); isOpen {
			w.Open = append(w.Open, site.Route())
		}
		if site.Auth == "" || w.Users[site.Auth] != nil {
			continue
		}
		if secret := v.SecretByName(site.Auth); secret != nil {
			if w.Users == nil {
				w.Users = map[string]map[string]string{}
			}
			w.Users[site.Auth], _ = sitespec.ParseUsers(secret.Spec.Data)
		}
	}
	return w
}

// ownSubnets returns the swarm's address pools, and the subnets of the networks that lie outside them. Only an admin
// can choose such a subnet.
func (v View) ownSubnets() []netip.Prefix {
	c := v.Cluster()
	if c == nil {
		return nil
	}

	own := append(slices.Clone(c.DefaultAddrPool), c.UniqueLocal())
	for _, n := range v.Networks() {
		if n.IPAM == nil {
			continue
		}
		for _, config := range n.IPAM.Configs {
			subnet, err := netip.ParsePrefix(config.Subnet)
			if err == nil && !IsInside(subnet, own) {
				own = append(own, subnet.Masked())
			}
		}
	}
	return own
}

// IsInside reports whether all of a subnet lies in one of the pools.
func IsInside(subnet netip.Prefix, pools []netip.Prefix) bool {
	return slices.ContainsFunc(pools, func(pool netip.Prefix) bool {
		return pool.Bits() <= subnet.Bits() && pool.Contains(subnet.Addr())
	})
}

// UniqueLocal returns a swarm's part of the private IPv6 addresses (RFC 4193). It is derived from the swarm's ID, so
// that two swarms almost never have the same.
func (c *Cluster) UniqueLocal() netip.Prefix {
	sum := sha256.Sum256([]byte(c.ID))
	addr := [16]byte{0xfd}
	copy(addr[1:6], sum[:])
	return netip.PrefixFrom(netip.AddrFrom16(addr), 48)
}

// ServedSites calls each for the sites of all services, except those on standby whose route another service has.
func (v View) ServedSites(each func(*Service, sitespec.Site)) {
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
