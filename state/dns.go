package state

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// LabelDNSProvider is the label of the swarm with its DNS credential.
	LabelDNSProvider = "meshswarm.dns.provider"
	// LabelWebAddress is a label of nodes: the addresses at which clients reach the node's sites, or "none".
	LabelWebAddress = "meshswarm.web.address"
	// SetDNSProvider is the command that gives a swarm its DNS credential.
	SetDNSProvider = "meshswarm swarm update --dns-provider cloudflare:SECRET"
	// MaxDNSHosts limits the hosts with the option dns.
	MaxDNSHosts = 1000

	cloudflareAPI = "https://api.cloudflare.com/client/v4"
)

// DNSProvider says where the swarm changes DNS records. Either API or Server is set, unless the swarm has no provider.
type DNSProvider struct {
	// API is the URL of Cloudflare's API, and Server the HOST:PORT of a name server that accepts updates (RFC 2136).
	API, Server string
	// Secret is the name of the secret with the API token or the TSIG key.
	Secret string
}

// ParseDNSProvider reads cloudflare:SECRET, URL:SECRET or SERVER[:PORT]:SECRET. The error has nothing of the text,
// which may be a token by mistake.
func ParseDNSProvider(text string) (DNSProvider, error) {
	wrong := errors.New("write the DNS provider as cloudflare:SECRET, or as SERVER[:PORT]:SECRET for RFC 2136, " +
		"and put the API token or the TSIG key into that secret")
	if text == "" {
		return DNSProvider{}, nil
	}
	i := strings.LastIndexByte(text, ':')
	if i < 1 || !sitespec.IsSecretName(text[i+1:]) {
		return DNSProvider{}, wrong
	}
	where, secret := text[:i], text[i+1:]
	if strings.EqualFold(where, "cloudflare") {
		return DNSProvider{API: cloudflareAPI, Secret: secret}, nil
	}
	if u, err := url.Parse(where); err == nil && u.Host != "" {
		a, _ := netip.ParseAddr(u.Hostname())
		isLocal := u.Scheme == "http" && a.IsLoopback()
		protectsToken := u.Scheme == "https" || isLocal
		if u.User != nil || !protectsToken {
			return DNSProvider{}, errors.New("the URL of a DNS provider's API has https:// and no password")
		}
		return DNSProvider{API: strings.TrimSuffix(where, "/"), Secret: secret}, nil
	}
	host, port, err := net.SplitHostPort(where)
	if err != nil {
		host, port = strings.Trim(where, "[]"), "53"
	}
	if _, err := netip.ParseAddr(host); err != nil {
		host, err = sitespec.ParseHost(host)
		// A single word is more likely the name of another provider than of a server.
		namesServer := strings.Contains(host, ".") || host == "localhost"
		if err != nil || !namesServer {
			return DNSProvider{}, wrong
		}
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return DNSProvider{}, wrong
	}
	return DNSProvider{Server: net.JoinHostPort(host, port), Secret: secret}, nil
}

// DNSProvider returns the swarm's DNS provider; the zero value if it has none.
func (v View) DNSProvider() DNSProvider {
	c := v.Cluster()
	if c == nil {
		return DNSProvider{}
	}

	p, _ := ParseDNSProvider(c.Spec.Labels[LabelDNSProvider]) // the managers have accepted it
	return p
}

// ParseWebAddresses reads the value of LabelWebAddress.
func ParseWebAddresses(text string) (all []netip.Addr, err error) {
	if text == "none" {
		return nil, nil
	}
	for field := range strings.SplitSeq(text, ",") {
		a, err := netip.ParseAddr(strings.TrimSpace(field))
		a = a.Unmap()
		isUnicast := a.IsGlobalUnicast() || a.IsLoopback()
		if err != nil || a.Zone() != "" || !isUnicast {
			return nil, fmt.Errorf(`%q is no address for clients: write IP addresses, separated by commas, or "none"`,
				reason.Clip(field, 64))
		}
		all = append(all, a)
	}
	return all, nil
}

// HostRecords is what the leader knows of the address records of a host with the option dns. It is for display: the
// zone itself says which records belong to the swarm.
type HostRecords struct {
	Zone string `json:"Zone,omitempty"`
	// Addresses are those of the swarm's records, in order.
	Addresses []netip.Addr `json:"Addresses,omitempty"`
	// Problem says why the records are not as they should be, and Command what helps.
	Problem string `json:"Problem,omitempty"`
	Command string `json:"Command,omitempty"`
	// Reasons has the private parts of Problem and Command.
	Reasons reason.Table `json:"Reasons,omitempty"`
	// Unused is when the host lost its last site with the option; zero while it has one.
	Unused time.Time `json:"Unused,omitzero"`
}

// SetProblem sets the problem, and the command that helps. Either may be empty.
func (r *HostRecords) SetProblem(problem, command reason.Message) {
	r.Problem = problem.String()
	r.Command = command.String()
	r.Reasons = reason.TableOf(problem, command)
}
