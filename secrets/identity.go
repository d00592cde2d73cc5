package secrets

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Identity is a node's membership in a swarm: its certificate, its key, and the CAs that it trusts. It is immutable: a
// renewal returns a new one.
type Identity struct {
	peer    Peer
	leaf    *x509.Certificate
	trusted []*x509.Certificate // the swarm's CA; two during a rotation
	ids     []string            // the RootIDs of trusted
	cert    tls.Certificate
	roots   *x509.CertPool // the same as trusted
	rootPEM []byte
	certPEM []byte
	keyPEM  []byte // with keys in its headers
	keys    keyring
	now     func() time.Time
}

// NewIdentity returns an identity from its PEM texts. It checks that the key belongs to the certificate, and that a CA
// which the node trusts (rootPEM) has signed the certificate, directly or through the one that follows it in certPEM.
// It does not check the time (CheckTime does). If keyPEM has no storage key, it makes one.
func NewIdentity(rootPEM, certPEM, keyPEM []byte) (*Identity, error) {
	trusted, err := parseRoots(rootPEM)
	if err != nil {
		return nil, err
	}
	chain, err := parseCerts(certPEM)
	if err != nil {
		return nil, fmt.Errorf("read node certificate: %w", err)
	}
	leaf := chain[0]
	issuer, err := issuerOf(chain, trusted)
	if err != nil {
		return nil, fmt.Errorf("read node certificate: %w", err)
	}
	peer, err := peerFrom(leaf, issuer)
	if err != nil {
		return nil, err
	}
	key, headers, err := parseKey(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("read node key: %w", err)
	}
	if !key.PublicKey.Equal(leaf.PublicKey) {
		return nil, errKeyMismatch
	}
	keys, err := readKeyring(headers)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(keyPEM)
	block.Headers = keys.headers()
	i := &Identity{
		peer:    peer,
		leaf:    leaf,
		trusted: trusted,
		roots:   poolOf(trusted),
		cert:    tls.Certificate{PrivateKey: key, Leaf: leaf},
		rootPEM: bytes.Clone(rootPEM),
		certPEM: bytes.Clone(certPEM),
		keyPEM:  pem.EncodeToMemory(block),
		keys:    keys,
		now:     time.Now,
	}
	for _, c := range trusted {
		i.ids = append(i.ids, keyID(c))
	}
	for _, c := range chain {
		i.cert.Certificate = append(i.cert.Certificate, c.Raw)
	}
	return i, nil
}

// errKeyMismatch: certificate and key are not from the same renewal.
var errKeyMismatch = errors.New("node key does not belong to the node certificate")

// Renewed returns this identity with a new certificate and key. Node, swarm, trusted CAs and storage keys are the same.
func (i *Identity) Renewed(certPEM, keyPEM []byte) (*Identity, error) {
	block, err := decodeBlock(keyPEM, typeKey)
	if err != nil {
		return nil, fmt.Errorf("read node key: %w", err)
	}
	block.Headers = i.keys.headers()
	next, err := NewIdentity(i.rootPEM, certPEM, pem.EncodeToMemory(block))
	if err != nil {
		return nil, err
	}
	if next.peer.NodeID != i.peer.NodeID || next.peer.SwarmID != i.peer.SwarmID {
		return nil, fmt.Errorf("renew identity: certificate is for another node: %w", ErrForeign)
	}
	if next.Role() != RoleManager {
		return next.WithLock(Lock{})
	}
	return next, nil
}

// WithRoots returns this identity with other trusted CAs (PEM, one or more). Certificates of any other CA are refused.
// The error is ErrForeign if none of them has signed the node's own certificate.
func (i *Identity) WithRoots(rootPEM []byte) (*Identity, error) {
	return NewIdentity(rootPEM, i.certPEM, i.keyPEM)
}

// Trusts returns the RootIDs of the CAs that this node trusts, the swarm's present one first.
func (i *Identity) Trusts() []string { return slices.Clone(i.ids) }

// NodeID returns the node's ID.
func (i *Identity) NodeID() string { return i.peer.NodeID }

// SwarmID returns the swarm's ID.
func (i *Identity) SwarmID() string { return i.peer.SwarmID }

// Role returns the role in the certificate.
func (i *Identity) Role() Role { return i.peer.Role }

// Expiry returns the end of the node's certificate.
func (i *Identity) Expiry() time.Time { return i.peer.Expiry }

// Issued returns when the certificate was made: an hour after its beginning.
func (i *Identity) Issued() time.Time { return i.leaf.NotBefore.Add(backdate) }

// RootPEM returns the certificates of the CAs that the node trusts.
func (i *Identity) RootPEM() []byte { return bytes.Clone(i.rootPEM) }

// Peer returns how others see this node.
func (i *Identity) Peer() Peer { return i.peer }

// StorageKeys returns the keys of this node's data, for NewSealer: the first one seals, all open. They are in the
// headers of the key file, and survive renewals.
func (i *Identity) StorageKeys() [][]byte { return slices.Clone(i.keys.storage) }

// IsEarly reports whether the node's certificate has not begun at now, although its CA has. Either the clock is behind,
// or the certificate was signed with a clock that was ahead. Another certificate can be signed in both cases.
func (i *Identity) IsEarly(now time.Time) bool {
	issuerIsEarly := slices.ContainsFunc(i.trusted, func(c *x509.Certificate) bool {
		return keyID(c) == i.peer.Issuer && now.Before(c.NotBefore)
	})
	return now.Before(i.leaf.NotBefore) && !issuerIsEarly
}

// CheckTime returns a *ClockError if the node's own certificate is not valid at now.
func (i *Identity) CheckTime(now time.Time) error {
	for _, c := range i.trusted {
		if keyID(c) == i.peer.Issuer {
			if err := checkTime("the swarm's authority certificate", c, now); err != nil {
				return err
			}
		}
	}
	return checkTime("this node's certificate", i.leaf, now)
}

// String describes the node for logs, without any key.
func (i *Identity) String() string {
	return fmt.Sprintf("%s %s of swarm %s", i.peer.Role, i.peer.NodeID, i.peer.SwarmID)
}

// GoString returns String, to hide the keys from %#v.
func (i *Identity) GoString() string { return i.String() }
