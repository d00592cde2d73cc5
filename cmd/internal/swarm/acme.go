package swarm

import (
	"fmt"

	"github.com/docker/docker/api/types/swarm"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
)

// acmeOptions are the flags that say where the certificates and DNS records of sites come from. An empty value
// restores the default.
var acmeOptions = []struct{ flag, label, usage string }{
	{"acme-ca", state.LabelACMERoots, "PEM file with the CA that signs the ACME directory's own certificate"},
	{"acme-directory", state.LabelACMEDirectory, "URL of the ACME directory for sites (default: Let's Encrypt's)"},
	{"acme-eab", state.LabelACMEBinding, "External account binding: key ID, and the secret with the key (ID:SECRET)"},
	{"acme-email", state.LabelACMEEmail, "Contact address of the swarm's ACME account"},
	{"dns-provider", state.LabelDNSProvider,
		"DNS provider for sites, and the secret with its credential (cloudflare:SECRET or SERVER:SECRET)"},
}

func acmeFlags() (all []cli.Flag) {
	for _, o := range acmeOptions {
		all = append(all, flags.String(new(string), o.flag, o.usage))
	}
	return all
}

// setACME applies the flags that were given.
func setACME(c *cli.Context, spec *swarm.Spec) error {
	for _, o := range acmeOptions {
		if !c.IsSet(o.flag) {
			continue
		}
		value := c.String(o.flag)
		if value == "" {
			delete(spec.Labels, o.label)
			continue
		}
		if o.label == state.LabelACMERoots {
			if err := readPEM(value, &value); err != nil {
				return fmt.Errorf("--acme-ca: %w", err)
			} else if value == "" {
				return fmt.Errorf("--acme-ca: %s is empty", c.String(o.flag))
			}
		}
		if spec.Labels == nil {
			spec.Labels = map[string]string{}
		}
		spec.Labels[o.label] = value
		_, err := state.ParseACMESettings(map[string]string{o.label: value})
		if o.label == state.LabelDNSProvider {
			_, err = state.ParseDNSProvider(value)
		}
		if err != nil {
			return fmt.Errorf("--%s: %w", o.flag, err) // here, so that a key in the wrong file is sent nowhere
		}
	}
	return nil
}
