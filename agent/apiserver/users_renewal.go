package apiserver

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/state"
)

// An admin can change a user whose certificate stays the same. This file has what the port for users does about that.

// admitRenewed makes a configuration of access.Authority.ServerTLS ignore the end of a certificate that is in the
// store. The user's entry there says when the access ends, and holder checks that for each request.
func (p *usersServer) admitRenewed(secure *tls.Config) {
	secure.ClientAuth = tls.RequireAnyClientCert
	secure.VerifyConnection = func(cs tls.ConnectionState) error {
		leaf := cs.PeerCertificates[0]
		options := x509.VerifyOptions{
			Roots: secure.ClientCAs, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}
		c, manager := p.cfg.Node.Cluster()
		if manager && c.Store().View().Access().Holder(access.Fingerprint(leaf.Raw)) != nil {
			options.CurrentTime = nearestValid(leaf, time.Now())
		}
		_, err := leaf.Verify(options)
		return err
	}
}

// nearestValid returns now, or the nearest time at which a certificate is valid.
func nearestValid(cert *x509.Certificate, now time.Time) time.Time {
	switch {
	case now.Before(cert.NotBefore):
		return cert.NotBefore
	case now.After(cert.NotAfter):
		return cert.NotAfter
	}
	return now
}

// hasLostRights reports whether the user with a fingerprint may do less in now than in before, so that their open
// streams may show what they must no longer see. Either may be nil.
func hasLostRights(before, now *state.Access, fingerprint string) bool {
	was, is := before.Holder(fingerprint), now.Holder(fingerprint)
	if was == nil || is == nil {
		return false
	}
	if (was.Logs && !is.Logs) || (was.Exec && !is.Exec) {
		return true
	}
	return was.Scope != nil && slices.ContainsFunc(was.Scope.Stacks, func(pattern string) bool {
		if strings.HasSuffix(pattern, "*") {
			return is.Scope == nil || !slices.Contains(is.Scope.Stacks, pattern)
		}
		return !is.Scope.HasStack(pattern)
	})
}
