package cert

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
	"github.com/meshswarm/meshswarm/state"
)

// Without a leader, a node serves the certificates that a release has left on its disk, even if they have expired.
func TestReleasedKeys(t *testing.T) {
	for _, node := range []string{"holder", "keeper"} {
		releaseddatatest.EachNamed(t, node, func(t *testing.T, f *releaseddatatest.DataDir) {
			k := NewKeyring(KeyringConfig{
				NodeID: f.Identity.NodeID, Dir: f.Dir, Sealer: f.Sealer(t), Logger: slog.New(slog.DiscardHandler),
			})
			if !k.holdsKeys() {
				t.Error("the node no longer answers handshakes itself")
			}
			external := f.External(t)
			for _, host := range external.List(t, "sites") {
				cert, err := k.Certificate(&tls.ClientHelloInfo{ServerName: host})
				if cert == nil || !bytes.Equal(cert.Certificate[0], leafOf(external.Read(t, "sites/"+host)).Raw) {
					t.Errorf("%s does not have its certificate: %v", host, err)
				}
			}
		})
	}
}

// A leader can renew certificates with a release's authority and ACME account.
func TestReleasedIssuers(t *testing.T) {
	releaseddatatest.EachNamed(t, "holder", func(t *testing.T, f *releaseddatatest.DataDir) {
		cluster := releaseddatatest.Objects[state.Cluster](t, f, "cluster")[0]
		if _, err := parseKey(cluster.ACMEAccount.Key); err != nil {
			t.Errorf("the ACME account: %v", err)
		}
		trusted := leafOf(f.External(t).Read(t, "sites.pem"))
		wiki := &state.Certificate{Host: "wiki.internal"}
		chain, _, err := sign(cluster.SiteAuthority, wiki, trusted.NotBefore.Add(siteLifetime))
		if err != nil {
			t.Fatal(err)
		}
		if err := leafOf(chain).CheckSignatureFrom(trusted); err != nil {
			t.Errorf("clients do not trust a renewed certificate: %v", err)
		}
	})
}
