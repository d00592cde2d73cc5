package control

import (
	"maps"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/site/dnszone"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// checkDNSProvider refuses a changed DNS credential that cannot work, and the removal of one that sites need.
func checkDNSProvider(v state.View, labels map[string]string) error {
	text := labels[state.LabelDNSProvider]
	if text == v.Cluster().Spec.Labels[state.LabelDNSProvider] {
		return nil
	}
	setting, err := state.ParseDNSProvider(text)
	switch {
	case err != nil:
		return apierr.Invalid("%w", err)
	case text == "":
		for _, s := range v.Services() {
			for _, site := range claimedSites(s) {
				if site.DNS {
					return apierr.Invalid("site %s of service %s needs the DNS provider: remove its option dns first",
						site.Route(), s.Spec.Name)
				}
			}
		}
		return nil
	}
	secret := v.SecretByName(setting.Secret)
	// The error does not name the secret: the name may be the token itself, by mistake.
	if err := checkSiteSecret(secret, false, false); err != nil {
		return apierr.Invalid("the secret of the DNS provider: %w", err)
	}
	if _, err := dnszone.New(setting, secret.Spec.Data); err != nil {
		return apierr.Invalid("%w", err)
	}
	return nil
}

func isDNSSecret(v state.View, o state.Content) bool {
	name := v.DNSProvider().Secret
	return name != "" && v.SecretByName(name) == o
}

// checkRotatedDNSSecret refuses new content that is no credential for the swarm's DNS provider.
func checkRotatedDNSSecret(v state.View, old state.Content, data []byte) error {
	if isDNSSecret(v, old) {
		if _, err := dnszone.New(v.DNSProvider(), data); err != nil {
			return apierr.Invalid("the DNS provider uses %w", err)
		}
	}
	return nil
}

// checkDNSSites refuses the option dns in a swarm without a credential, and for too many hosts.
func checkDNSSites(v state.View, s *state.Service) error {
	hosts := map[string]bool{}
	for _, site := range s.Sites() {
		if !site.DNS {
			continue
		}
		hosts[site.Host] = true
		if v.DNSProvider().Secret == "" {
			err := apierr.Invalid("site %s: the option dns needs a DNS provider: put its API token into a secret, and "+
				"run `%s` (or SERVER:SECRET with a TSIG key)", site.Route(), state.SetDNSProvider)
			return &sitespec.SiteError{Route: site.Route(), Option: "dns", Err: err}
		}
	}
	if len(hosts) > 0 {
		v.ServedSites(func(other *state.Service, site sitespec.Site) {
			if site.DNS && other.ID != s.ID {
				hosts[site.Host] = true
			}
		})
	}
	if len(hosts) > state.MaxDNSHosts {
		return apierr.Invalid("a swarm can have %d hosts with the option dns: use a wildcard", state.MaxDNSHosts)
	}
	return nil
}

// describeRecords adds the addresses of a host's records to s, and returns their problem, if they have one.
func describeRecords(s *api.Site, r state.HostRecords) reason.Message {
	if r.Unused.IsZero() {
		for _, a := range r.Addresses {
			s.Addresses = append(s.Addresses, a.String())
		}
	}
	return r.Reasons.Of(r.Problem)
}

// TroubledRecords returns, by host, the managed DNS records that have a problem or are no longer used.
func TroubledRecords(v state.View) map[string]state.HostRecords {
	c := v.Cluster()
	if c == nil {
		return nil
	}
	all := maps.Clone(c.Records)
	maps.DeleteFunc(all, func(_ string, r state.HostRecords) bool { return r.Problem == "" && r.Unused.IsZero() })
	return all
}
