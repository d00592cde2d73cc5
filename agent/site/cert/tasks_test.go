package cert

import (
	"bytes"
	"crypto/rsa"
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// deployMail creates a service whose tasks get a certificate, and returns that certificate's key.
func (s *fakeSwarm) deployMail(domain string) string {
	if s.store.View().Secret("tls") == nil {
		driver := &swarm.Driver{Name: state.CertificateDriver + domain}
		s.put(&state.Secret{ID: "tls", Spec: swarm.SecretSpec{Name: "tls", Driver: driver}})
	}

	mail := &state.Service{ID: "mail"}
	mail.Spec.Name = "mail"
	mail.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Secrets: []*swarm.SecretReference{{SecretID: "tls"}}}
	s.put(mail)

	const forTasks = true
	return state.CertificateKey(domain, forTasks)
}

func TestTasksAndSitesHaveTheirOwnKeys(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.deploy(shop + ":80")
	key := s.deployMail(shop)

	ofSite, ofTasks := s.await(shop, issued), s.await(key, issued)
	s.verify(s.keys, ofSite, s.ca.Roots)
	if bytes.Equal(ofSite.PrivateKey, ofTasks.PrivateKey) || !ofTasks.Renewed.IsZero() {
		t.Errorf("tasks have the site's key, or their first certificate is a renewal (%v)", ofTasks.Renewed)
	}
	if pairs := s.keys.ring.Load().Pairs; len(pairs) != 1 {
		t.Errorf("a node has %d keys, want only the site's", len(pairs))
	}

	file, err := ForTask(s.store.View(), shop, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	chain, private := state.CertificatePart(file, "/a.crt"), state.CertificatePart(file, "/a.key")
	pair, err := tls.X509KeyPair(chain, private)
	if _, isRSA := pair.PrivateKey.(*rsa.PrivateKey); err != nil || !isRSA {
		t.Errorf("the key is a %T: %v", pair.PrivateKey, err)
	}
	if bytes.Contains(chain, []byte("PRIVATE")) || !bytes.Equal(state.CertificatePart(file, "/a.pem"), file) {
		t.Error("the chain has the key, or the third form lacks a part")
	}

	s.editCertificate(key, func(c *state.Certificate) { c.RenewAt = time.Now() })
	if next := s.await(key, replaces(ofTasks)); next.Renewed.IsZero() {
		t.Error("the renewal is not recorded")
	}
}

func TestTasksWaitForTheirCertificate(t *testing.T) {
	t.Parallel()
	const elsewhere = "elsewhere.example.org"
	s := newSwarmWithCA(t, acmetest.Options{})
	key := s.deployMail(elsewhere)

	s.await(key, refusedTimes(2))
	why := WhyNoneForTasks(s.store.View(), elsewhere, time.Now()).String()
	if _, err := ForTask(s.store.View(), elsewhere, time.Now()); err == nil || !strings.Contains(why, elsewhere) {
		t.Fatalf("a task gets %v, and a deploy %q", err, why)
	}

	// The deploy is undone, the name is corrected, and the next deploy need not wait for the pause.
	s.remove(s.store.View().Service("mail"))
	s.await(key, func(c *state.Certificate) bool { return !c.Unused.IsZero() })
	s.ca.Point(elsewhere, "127.0.0.1")
	s.deployMail(elsewhere)
	polltest.Until(t, "tasks get the certificate", func() bool {
		if why := WhyNoneForTasks(s.store.View(), elsewhere, time.Now()); !why.Empty() {
			t.Fatalf("the next deploy fails: %s", why)
		}
		_, err := ForTask(s.store.View(), elsewhere, time.Now())
		return err == nil
	})

	if _, err := ForTask(s.store.View(), elsewhere, time.Now().Add(100*365*day)); err == nil {
		t.Error("a task gets an expired certificate although no renewal has failed")
	}
}
