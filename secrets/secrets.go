package secrets

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Role is what a certificate allows its holder to do: its organizational unit.
type Role string

// The roles of a node.
const (
	RoleManager Role = "swarm-manager"
	RoleWorker  Role = "swarm-worker"
)

// Errors of this package. Their texts are for users of the command line. If tools match on Docker's texts, they begin
// like those.
var (
	// ErrToken: the text is not a join token.
	ErrToken = errors.New("invalid join token (want SWMTKN-1-<50 characters>-<25 characters>, " +
		"as printed by `meshswarm join-token worker`)")
	// ErrForeign: the certificate was not signed by the swarm's CA, or is of another swarm.
	ErrForeign = errors.New("certificate belongs to another swarm")
	// ErrPin: the manager's CA is not the one in the join token.
	ErrPin = errors.New("remote CA does not match fingerprint in the join token: " +
		"the token is of another swarm, or of before the authority was changed " +
		"(get the present one with `meshswarm join-token worker` on a manager), or somebody is in between")
	// ErrNoCertificate: the peer sent no certificate.
	ErrNoCertificate = errors.New("no certificate")
	// ErrRequest: the certificate request is invalid.
	ErrRequest = errors.New("bad certificate request")
	// ErrRole: the certificate is valid, but has the wrong role.
	ErrRole = errors.New("certificate has the wrong role")
)

// ClockError is the error for a certificate that is not valid at this time. Usually a clock is wrong.
type ClockError struct {
	What                     string // the certificate
	NotBefore, NotAfter, Now time.Time
}

func (e *ClockError) Error() string {
	const form = time.RFC3339
	now := e.Now.UTC().Format(form)
	if e.Now.Before(e.NotBefore) {
		return fmt.Sprintf("%s is not valid before %s and it is %s here: check this machine's clock",
			e.What, e.NotBefore.UTC().Format(form), now)
	}
	return fmt.Sprintf("%s expired at %s and it is %s here: check this machine's clock",
		e.What, e.NotAfter.UTC().Format(form), now)
}

// checkTime returns a *ClockError if cert is not valid at now.
func checkTime(what string, cert *x509.Certificate, now time.Time) error {
	if now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
		return &ClockError{What: what, NotBefore: cert.NotBefore, NotAfter: cert.NotAfter, Now: now}
	}
	return nil
}

// Peer is the other side of a connection, as described by its verified certificate.
type Peer struct {
	NodeID  string
	SwarmID string
	Role    Role
	Expiry  time.Time
	// Issuer is the RootID of the CA that signed the certificate. Root is that of the trusted CA which the certificate
	// was verified with; during a CA rotation it may be another one. ServerOf does not set them.
	Issuer, Root string
}

// PeerOf returns the peer of a connection that was accepted with Identity.ServerTLS. The error is ErrNoCertificate if
// the client sent none. A certificate that was not verified never results in a Peer.
func PeerOf(cs tls.ConnectionState) (Peer, error) {
	if len(cs.PeerCertificates) == 0 {
		return Peer{}, ErrNoCertificate
	}
	if len(cs.VerifiedChains) == 0 || len(cs.VerifiedChains[0]) == 0 {
		return Peer{}, fmt.Errorf("read peer: %w", ErrForeign)
	}
	chain := slices.MaxFunc(cs.VerifiedChains, func(a, b []*x509.Certificate) int { return len(a) - len(b) })
	peer, err := peerFrom(chain[0], chain[min(1, len(chain)-1)])
	peer.Root = keyID(chain[len(chain)-1])
	return peer, err
}

// ServerOf returns the manager at the other end of a connection that was dialed with Identity.ClientTLS or JoinTLS. It
// relies on the verification in their handshake, and must not be used with any other configuration.
func ServerOf(cs tls.ConnectionState) (Peer, error) {
	if !cs.HandshakeComplete || len(cs.PeerCertificates) == 0 {
		return Peer{}, ErrNoCertificate
	}
	return peerFrom(cs.PeerCertificates[0], nil)
}

// validID matches node and swarm IDs (state.NewID returns 25 characters of base36).
var validID = lazyregexp.New(`^[a-z0-9][a-z0-9-]{0,63}$`)

// peerFrom returns the peer that a verified certificate describes; issuer is the CA that signed it, or nil.
func peerFrom(cert, issuer *x509.Certificate) (Peer, error) {
	s := cert.Subject
	hasRoleAndSwarm := len(s.OrganizationalUnit) == 1 && len(s.Organization) == 1
	if !hasRoleAndSwarm || !validID.MatchString(s.CommonName) || !validID.MatchString(s.Organization[0]) {
		return Peer{}, fmt.Errorf("read certificate: %w", ErrForeign)
	}
	role := Role(s.OrganizationalUnit[0])
	if role != RoleManager && role != RoleWorker {
		return Peer{}, fmt.Errorf("read certificate: unknown role: %w", ErrRole)
	}
	p := Peer{NodeID: s.CommonName, SwarmID: s.Organization[0], Role: role, Expiry: cert.NotAfter}
	if issuer != nil {
		p.Issuer = keyID(issuer)
	}
	return p, nil
}
