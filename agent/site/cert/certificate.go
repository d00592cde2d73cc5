package cert

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/textfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// maxChain limits a certificate chain, in bytes of PEM.
	maxChain = 32 << 10
	// ownWarning is how long before its end a certificate from a secret should be replaced.
	ownWarning = 21 * day
)

// encryptedKey matches both forms of a key with a passphrase in PEM.
var encryptedKey = lazyregexp.New(`BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED`)

// install validates a chain and its key, both PEM, and stores them in c with the time of renewal. After an error c is
// unchanged. No error quotes the key.
func install(c *state.Certificate, source string, chain, key []byte, now time.Time) (*x509.Certificate, error) {
	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, errors.New(reason.Clip(strings.TrimPrefix(err.Error(), "tls: "), 200))
	}
	leaf := pair.Leaf
	if key, err = encodeKey(pair.PrivateKey); err != nil {
		return nil, err
	}
	chain = encodeChain(pair.Certificate...)
	switch {
	case len(chain) > maxChain:
		return nil, reason.Errorf("its chain has more than %d KiB", maxChain>>10)
	case leaf.VerifyHostname(c.Host) != nil:
		return nil, reason.Errorf("it is not for %s, but for %s", c.Host,
			reason.Private(reason.Clip(cmp.Or(strings.Join(leaf.DNSNames, ", "), "no DNS name"), 200)))
	case now.After(leaf.NotAfter):
		return nil, reason.Errorf("it expired on %s", leaf.NotAfter.UTC().Format(time.DateOnly))
	case source == state.SourceSecret && leaf.NotBefore.After(now.Add(backdate)):
		return nil, reason.Errorf("it is not valid before %s", leaf.NotBefore.UTC().Format(time.RFC3339))
	}
	left := leaf.NotAfter.Sub(now) / 3
	if source == state.SourceSecret {
		left = min(ownWarning, leaf.NotAfter.Sub(leaf.NotBefore)/3)
	}
	var renewed time.Time
	if c.ForTasks && c.Chain != nil {
		renewed = now
	}
	*c = state.Certificate{
		Host: c.Host, ForTasks: c.ForTasks, Header: c.Header, Challenge: c.Challenge, Record: c.Record,
		Chain: chain, PrivateKey: key, Source: source, Renewed: renewed,
		Issuer:   reason.Clip(cmp.Or(strings.Join(leaf.Issuer.Organization, " "), leaf.Issuer.CommonName), 100),
		NotAfter: leaf.NotAfter, RenewAt: leaf.NotAfter.Add(-left),
	}
	return leaf, nil
}

// secretsOf returns the IDs of the secrets with a site's own certificate. They change with each rotation.
func secretsOf(v state.View, site sitespec.Site) (ids string) {
	for _, name := range []string{site.Cert, site.Key} {
		if s := v.SecretByName(name); s != nil {
			ids += s.ID
		}
		ids += ","
	}
	return ids
}

// installOwn gives c the certificate from the secrets of a site.
func installOwn(c *state.Certificate, v state.View, site sitespec.Site, now time.Time) error {
	var data [2][]byte
	for i, name := range []string{site.Cert, cmp.Or(site.Key, site.Cert)} {
		switch s := v.SecretByName(name); {
		case s == nil:
			return reason.Errorf("secret %s does not exist", reason.Private(name)) // it may be a key, by mistake
		case s.Spec.Driver != nil:
			return reason.Errorf("secret %s has a driver, which only tasks can read", name)
		default:
			text, err := textfile.DecodeJoined(s.Spec.Data)
			if err != nil {
				return reason.Errorf("secret %s is not in PEM: %s", name, err.Error())
			}
			data[i] = text
		}
	}
	_, err := install(c, state.SourceSecret, data[0], data[1], now)
	switch {
	case err == nil:
		return nil
	case encryptedKey.Match(data[1]):
		return reason.Errorf("secret %s: the key has a passphrase: remove it with `openssl pkey`",
			cmp.Or(site.Key, site.Cert))
	case site.Key != "":
		return reason.Errorf("secrets %s and %s: %w", site.Cert, site.Key, err)
	case !bytes.Contains(data[1], []byte("PRIVATE KEY-----")) && bytes.Contains(data[0], []byte("CERTIFICATE-----")):
		return reason.Errorf("secret %s has no key: name the secret that has it with key=SECRET", site.Cert)
	}
	return reason.Errorf("secret %s: %w", site.Cert, err)
}

// CheckOwn returns an error if the secrets that a site names hold no usable certificate for it. It returns nil if the
// site names none.
func CheckOwn(v state.View, site sitespec.Site, now time.Time) error {
	if site.Cert == "" {
		return nil
	}
	return installOwn(&state.Certificate{Host: site.Host}, v, site, now)
}
