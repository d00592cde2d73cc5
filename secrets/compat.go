package secrets

import (
	"crypto/tls"
	"time"
)

// Functions of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
var (
	AuthorityExtension = CAExtension
	AuthorityTLS       = ExternalCATLS
	GivenAuthority     = ParseCustomAuthority
)

// Accept is a name of version 0.1.
//
// Deprecated: Use CheckCertificate.
func (a *Authority) Accept(
	certPEM, csrPEM []byte, nodeID, swarmID string, role Role, now time.Time,
) ([]byte, time.Time, error) {
	return a.CheckCertificate(certPEM, csrPEM, nodeID, swarmID, role, now)
}

// AcceptCross is a name of version 0.1.
//
// Deprecated: Use CheckCrossCert.
func (a *Authority) AcceptCross(crossPEM []byte, next *Authority) ([]byte, error) {
	return a.CheckCrossCert(crossPEM, next)
}

// Holds is a name of version 0.1.
//
// Deprecated: Use HasKey.
func (a *Authority) Holds() bool { return a.HasKey() }

// Request is a name of version 0.1.
//
// Deprecated: Use CrossRequest.
func (a *Authority) Request() ([]byte, error) { return a.CrossRequest() }

// Through is a name of version 0.1.
//
// Deprecated: Use WithCrossCert.
func (a *Authority) Through(cross []byte) *Authority { return a.WithCrossCert(cross) }

// ReturnTLS is a name of version 0.1.
//
// Deprecated: Use RenewalTLS.
func (i *Identity) ReturnTLS(alpn ...string) *tls.Config { return i.RenewalTLS(alpn...) }

// Trusting is a name of version 0.1.
//
// Deprecated: Use WithRoots.
func (i *Identity) Trusting(rootPEM []byte) (*Identity, error) { return i.WithRoots(rootPEM) }
