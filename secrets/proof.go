package secrets

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"
)

// minGracePeriod is the least time after its expiry in which a certificate can still be renewed.
const minGracePeriod = 7 * 24 * time.Hour

// ErrTooLate: the certificate expired too long ago to be renewed.
var ErrTooLate = errors.New("the node's certificate expired too long ago to be renewed: " +
	"`meshswarm leave --force` there, then join again")

// Proof shows that a certificate request comes from the holder of a node certificate. TLS cannot show that after the
// certificate has expired.
type Proof struct {
	Certificate []byte `json:"certificate"` // PEM, with the chain to the CA
	Signature   []byte `json:"signature"`   // of the request, with the certificate's key (ASN.1)
}

func proofDigest(csr []byte) []byte {
	sum := sha256.Sum256(append([]byte("meshswarm: renew an expired certificate\x00"), csr...))
	return sum[:]
}

// Prove signs a certificate request with the node's current key.
func (i *Identity) Prove(csr []byte) (Proof, error) {
	key, ok := i.cert.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		return Proof{}, errors.New("prove identity: no key")
	}
	sig, err := ecdsa.SignASN1(rand.Reader, key, proofDigest(csr))
	if err != nil {
		return Proof{}, fmt.Errorf("prove identity: %w", err)
	}
	return Proof{Certificate: i.certPEM, Signature: sig}, nil
}

// CheckProof returns the node that made the request csr. The node's certificate must be of this swarm, signed by a CA
// in rootPEM, and not expired for longer than it was valid (or seven days, if that is more). It may begin after now,
// because a clock was ahead when it was signed. The error is ErrForeign or ErrTooLate. The caller has to check whether
// that node is still a member.
func CheckProof(rootPEM []byte, swarmID string, p Proof, csr []byte, now time.Time) (Peer, error) {
	trusted, err := parseRoots(rootPEM)
	if err != nil {
		return Peer{}, fmt.Errorf("check proof: %w", err)
	}
	chain, err := parseCerts(p.Certificate)
	if err != nil {
		return Peer{}, fmt.Errorf("check proof: %w", err)
	}
	leaf := chain[0]
	issuer, err := issuerOf(chain, trusted)
	if err != nil {
		return Peer{}, fmt.Errorf("check proof: %w", err)
	}
	peer, err := peerFrom(leaf, issuer)
	if err != nil {
		return Peer{}, fmt.Errorf("check proof: %w", err)
	}
	if err := sameSwarm(peer, swarmID); err != nil {
		return Peer{}, fmt.Errorf("check proof: %w", err)
	}
	public, ok := leaf.PublicKey.(*ecdsa.PublicKey)
	if !ok || !ecdsa.VerifyASN1(public, proofDigest(csr), p.Signature) {
		return Peer{}, fmt.Errorf("check proof: %w: the signature is not of the certificate's key", ErrForeign)
	}
	if now.After(leaf.NotAfter.Add(max(leaf.NotAfter.Sub(leaf.NotBefore), minGracePeriod))) {
		return Peer{}, ErrTooLate
	}
	return peer, nil
}
