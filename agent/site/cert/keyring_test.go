package cert

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/secrets/sealedfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

func poolOf(a *state.SiteAuthority) *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(a.Cert)
	return pool
}

// TestAuthorityIsLimited: even with its key, nobody makes a certificate that clients accept for anything else.
func TestAuthorityIsLimited(t *testing.T) {
	now := time.Now()
	a, err := authorityAt(nil, "swarm", now)
	if err != nil {
		t.Fatal(err)
	}
	ca, _ := tls.X509KeyPair(a.Cert, a.Key)
	for name, want := range map[string]bool{
		"a.internal": true, "a.b.test": true, "localhost": true, "nas.home.arpa": true,
		"example.org": false, "contest": false, "test.example.org": false, "arpa": false, "192.0.2.1": false,
		"2001:db8::1": false,
	} {
		template := &x509.Certificate{NotBefore: now, NotAfter: now.Add(time.Hour), DNSNames: []string{name}}
		if ip := net.ParseIP(name); ip != nil {
			template.DNSNames, template.IPAddresses = nil, []net.IP{ip}
		}
		key, _, _ := newKey()
		der, err := x509.CreateCertificate(rand.Reader, template, ca.Leaf, key.Public(), ca.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		leaf, _ := x509.ParseCertificate(der)
		o := x509.VerifyOptions{DNSName: name, Roots: poolOf(a), CurrentTime: now}
		if _, err = leaf.Verify(o); (err == nil) != want || sitespec.IsPrivate(name) != want {
			t.Errorf("%s: %v, want valid: %v", name, err, want)
		}
		o.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageCodeSigning}
		if _, err = leaf.Verify(o); err == nil {
			t.Errorf("%s is valid for clients or code", name)
		}
	}
}

// TestAuthorityOutlastsItsCertificates: near its end, and after a wrong clock, it gets new dates and keeps its key.
func TestAuthorityOutlastsItsCertificates(t *testing.T) {
	for name, age := range map[string]time.Duration{
		"ends soon": authorityLifetime - day, "clock was behind": 50 * 365 * day, "clock was ahead": -365 * day,
	} {
		t.Run(name, func(t *testing.T) {
			s, then := newSwarm(t), time.Now().Add(-age)
			old, c := must(authorityAt(nil, "swarm", then)), &state.Certificate{Host: "shop.test"}
			chain, key, _ := sign(old, &state.Certificate{Host: c.Host}, then)
			must(install(c, state.SourceSwarm, chain, key, then))
			s.stop()
			edit(s, state.View.Cluster, func(c *state.Cluster) { c.SiteAuthority = old })
			s.put(c)
			s.deploy("shop.test:80")
			s.lead()
			leaf := leafOf(s.await(c.Host, replaces(c)).Chain)
			for _, at := range []time.Time{time.Now(), leaf.NotAfter} {
				o := x509.VerifyOptions{Roots: poolOf(s.store.View().Cluster().SiteAuthority), CurrentTime: at}
				if _, err := leaf.Verify(o); err != nil {
					t.Error(err)
				}
			}
			if _, err := leaf.Verify(x509.VerifyOptions{Roots: poolOf(old)}); name == "ends soon" && err != nil {
				t.Errorf("clients with the old certificate: %v", err)
			}
		})
	}
}

// TestKeysThatCannotBeSaved: they are saved later, and those that a node loses are deleted all the same.
func TestKeysThatCannotBeSaved(t *testing.T) {
	c := newSwarm(t).keyringConfig("node")
	c.Dir = filepath.Join(c.Dir, "later")
	k, holder := NewKeyring(c), public{Holders: []string{"node"}}
	k.apply(news{Public: holder, Set: map[string]pair{"shop.test": {}}})
	if err := os.Mkdir(c.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	k.apply(news{Public: holder})
	if len(NewKeyring(c).ring.Load().Pairs) != 1 {
		t.Fatal("the key was not saved with the next answer")
	}
	k.Sealer = beforeWrite{k.Sealer, func() {
		if len(NewKeyring(c).ring.Load().Pairs) != 0 {
			t.Error("the key stays on disk unless a file can be written")
		}
	}}
	k.apply(news{Remove: []string{"shop.test"}})
}

type beforeWrite struct {
	sealedfile.Sealer
	check func()
}

func (s beforeWrite) Seal(name, plain []byte) []byte { s.check(); return s.Sealer.Seal(name, plain) }

// TestOnlyHoldersGetKeys follows a worker that is labelled, restarted without a leader, and loses the label.
func TestOnlyHoldersGetKeys(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	manager, worker := s.addNode("manager", swarm.NodeRoleManager), s.addNode("worker", swarm.NodeRoleWorker)
	s.deploy("shop.test:80")
	c := s.await("shop.test", issued)
	roots := poolOf(s.store.View().Cluster().SiteAuthority)
	s.verify(manager, c, roots)
	var answer news
	claim := inventory{Public: public{Holders: []string{"worker"}}}
	if err := worker.Call(t.Context(), "leader", "/", claim, &answer); err != nil || len(answer.Set) > 0 {
		t.Errorf("a worker that claims to be a holder gets %d keys: %v", len(answer.Set), err)
	}

	setLabel := func(value string) {
		edit(s, func(v state.View) *state.Node { return v.Node("worker") },
			func(n *state.Node) { n.Spec.Labels = map[string]string{state.LabelWebKeys: value} })
	}
	setLabel("true")
	s.verify(worker, c, roots)
	restarted := NewKeyring(worker.KeyringConfig)
	s.verify(restarted, c, roots)
	file, err := os.ReadFile(filepath.Join(worker.Dir, KeysFile))
	if err != nil || !restarted.holdsKeys() || bytes.Contains(file, []byte("Pairs")) {
		t.Errorf("the file is not sealed, or does not make a holder: %v", err)
	}

	setLabel("false")
	polltest.Until(t, "the worker forgets the keys", func() bool { return !worker.holdsKeys() })
	manager.SetServing(false)
	polltest.Until(t, "the manager forgets the keys", func() bool { return !manager.holdsKeys() })
	for _, k := range []*Keyring{worker, manager} {
		if served(k, c.Host) != nil || served(NewKeyring(k.KeyringConfig), c.Host) != nil {
			t.Errorf("%s still has the key", k.NodeID)
		}
	}
}

// TestManySites: more keys than fit into one answer reach a new holder, and are renewed.
func TestManySites(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	var sites []string
	for i := range 1000 {
		sites = append(sites, fmt.Sprintf("site%03d.internal:80", i))
	}
	s.deploy(strings.Join(sites, " "))
	var first *state.Certificate
	for hundred := range 10 { // each has its own deadline: signing is slow with the race detector
		first = s.await(fmt.Sprintf("site%d99.internal", hundred), issued)
	}
	k := s.addNode("manager", swarm.NodeRoleManager)
	polltest.Until(t, "it is a holder", k.holdsKeys)
	if n := len(k.ring.Load().Pairs); n != len(sites) {
		t.Errorf("it answers handshakes with %d keys", n)
	}
	s.editCertificate(first.Host, func(c *state.Certificate) { c.RenewAt = time.Now() })
	second := s.await(first.Host, replaces(first))
	s.verify(k, second, poolOf(s.store.View().Cluster().SiteAuthority))
}

// TestOwnCertificate: the leader follows the secrets, and keeps the last certificate that was of use.
func TestOwnCertificate(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	k := s.addNode("manager", swarm.NodeRoleManager)
	a, _ := authorityAt(nil, "other", time.Now())
	chain, key, _ := sign(a, &state.Certificate{Host: "shop.test"}, time.Now())
	s.secret("both", key, chain)
	s.deploy("shop.test/api:80 shop.test:80,cert=both")
	first := s.await("shop.test", issued)
	s.verify(k, first, poolOf(a))
	if bytes.Contains(first.Chain, []byte("KEY")) {
		t.Error("the key is in the chain")
	}

	otherChain, otherKey, _ := sign(a, &state.Certificate{Host: "other.test"}, time.Now())
	oldChain, oldKey, _ := sign(a, &state.Certificate{Host: "shop.test"}, time.Now().Add(-2*siteLifetime))
	nextChain, nextKey, _ := sign(a, &state.Certificate{Host: "shop.test"}, time.Now().Add(day))
	for want, data := range map[string][][]byte{
		"it is not for shop.test, but for other.test": {otherChain, otherKey},
		"private key does not match":                  {chain, otherKey},
		"it is not valid before":                      {nextChain, nextKey},
		"it expired on":                               {oldChain, oldKey},
		"failed to find any PEM data":                 {[]byte("text")},
	} {
		s.secret("both", data...)
		s.verify(k, s.await("shop.test", func(c *state.Certificate) bool {
			return c.Failure != nil && strings.Contains(c.Failure.Text, want) && bytes.Equal(c.Chain, first.Chain)
		}), poolOf(a))
	}

	chain, key, _ = sign(a, &state.Certificate{Host: "shop.test"}, time.Now())
	s.secret("chain", chain)
	s.secret("key", key)
	s.deploy("shop.test:80,cert=chain,key=key")
	s.verify(k, s.await("shop.test", issued), poolOf(a))

	s.deploy("shop.test:80")
	c := s.await("shop.test", func(c *state.Certificate) bool { return c.Source == state.SourceSwarm })
	s.verify(k, c, poolOf(s.store.View().Cluster().SiteAuthority))
}
