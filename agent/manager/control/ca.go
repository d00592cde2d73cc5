package control

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"reflect"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// Authority changes and inspects the swarm's certificate authority where that takes more than the store.
type Authority interface {
	// ChangeCA applies the requested change to the CA in c. Its errors say what is wrong with the request.
	ChangeCA(ctx context.Context, c *state.Cluster, want CAChange) error
	// ProbeCA reports whether this manager reaches the external CA.
	ProbeCA(ctx context.Context) api.CAProbe
}

// CAChange is a requested change of the CA.
type CAChange struct {
	// Servers are the new external CAs; nil changes nothing.
	Servers []*swarm.ExternalCA
	// Rotate starts the change to another root CA: the CA in Cert and Key (PEM), or a new one if both are empty. Cert
	// alone means that an external CA has its key.
	Rotate    bool
	Cert, Key []byte
}

const textKeyAlone = "if a signing CA key is provided, the signing CA cert must also be provided"

// changeCA changes the CA if the spec asks for it: to a given root CA, to a new one if ForceRotate has changed, or to
// other external CAs. The leader does the rest (dispatch, rotation.go). The certificate and its key are never part of
// the stored spec.
func (b *Backend) changeCA(c *state.Cluster, want swarm.CAConfig) error {
	now := &c.Spec.CAConfig
	forced := want.ForceRotate != 0 && want.ForceRotate != now.ForceRotate
	change := CAChange{
		Rotate: forced || want.SigningCACert != "",
		Cert:   []byte(want.SigningCACert),
		Key:    []byte(want.SigningCAKey),
	}
	if want.ExternalCAs != nil && !reflect.DeepEqual(want.ExternalCAs, now.ExternalCAs) {
		change.Servers = want.ExternalCAs
	}
	authority := b.Authority()
	switch {
	case want.SigningCACert == "" && want.SigningCAKey != "":
		return apierr.Invalid(textKeyAlone)
	case !change.Rotate && change.Servers == nil:
		return nil
	case authority == nil:
		return errors.New("this node cannot change the certificate authority")
	}
	if forced {
		now.ForceRotate = want.ForceRotate
	}
	ctx, cancel := context.WithTimeout(context.Background(), RequestTimeout)
	defer cancel()
	if err := authority.ChangeCA(ctx, c, change); err != nil {
		return apierr.Invalid("%v", err)
	}
	return nil
}

// issuerInfo describes a CA in the form in which Docker's tools compare them.
func issuerInfo(rootPEM []byte) (info swarm.TLSInfo) {
	if block, _ := pem.Decode(rootPEM); block != nil {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			info.CertIssuerSubject = cert.RawSubject
			info.CertIssuerPublicKey = cert.RawSubjectPublicKeyInfo
		}
	}
	return info
}

// clusterTLS returns the CAs that the nodes trust, and the one that issues their certificates. These differ while the
// root CA is being rotated.
func clusterTLS(c *state.Cluster) swarm.TLSInfo {
	issuer := c.RootCert
	if c.Rotation != nil {
		issuer = c.Rotation.Cert
	}
	info := issuerInfo(issuer)
	info.TrustRoot = string(c.RootCert)
	return info
}

// tlsView returns for each node the issuer of its certificate and the CAs that it trusts.
type tlsView struct {
	cluster *state.Cluster
	// known are the swarm's present CAs, by ID.
	known map[string]swarm.TLSInfo
}

func newTLSView(c *state.Cluster) tlsView {
	v := tlsView{cluster: c}
	if c != nil {
		v.known = map[string]swarm.TLSInfo{c.RootID: issuerInfo(c.RootCert)}
		if c.Rotation != nil {
			v.known[c.Rotation.ID] = issuerInfo(c.Rotation.Cert)
		}
	}
	return v
}

// of returns a node's TLSInfo. Certificates of a replaced CA are omitted, so that nobody mistakes them for valid ones.
func (v tlsView) of(n *state.Node) swarm.TLSInfo {
	if v.cluster == nil {
		return swarm.TLSInfo{}
	}
	info := v.known[n.Issuer]
	rotatesFromRoot := v.cluster.Rotation != nil && slices.Contains(n.Trusts, v.cluster.RootID)
	if slices.Equal(n.Trusts, v.cluster.Trusted()) || rotatesFromRoot {
		info.TrustRoot = string(v.cluster.RootCert)
	}
	return info
}
