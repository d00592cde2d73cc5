package cfssl_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/secrets/cfssl"
	"github.com/meshswarm/meshswarm/secrets/cfssl/cfssltest"
)

func trusting(pem []byte) *tls.Config {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: pool}
}

func TestReach(t *testing.T) {
	s, other := cfssltest.New(t), cfssltest.New(t)
	if err := cfssl.Reach(t.Context(), trusting(s.CertPEM), s.URL); err != nil {
		t.Error(err)
	}
	if err := cfssl.Reach(t.Context(), trusting(other.CertPEM), s.URL); err == nil {
		t.Error("reached a server of another CA")
	}
	if err := cfssl.Reach(t.Context(), trusting(s.CertPEM), strings.Replace(s.URL, "https", "http", 1)); err == nil {
		t.Error("reached a server without TLS")
	}
	s.Stop()
	if err := cfssl.Reach(t.Context(), trusting(s.CertPEM), s.URL); err == nil {
		t.Error("reached a server that is gone")
	}
}

// Answers that a server may send instead of a certificate.
func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		name   string
		status int
		body   string
		want   string
	}{
		{"reason", 400, `{"success":false,"errors":[{"code":5100,"message":"Invalid policy"}]}`, "Invalid policy"},
		{"path", 404, "404 page not found", "/api/v1/cfssl/sign"},
		{"page", 200, "<html>hello</html>", "<html>hello</html>"},
		{"empty", 200, `{"success":true,"result":{}}`, "without a certificate"},
		{"binary", 500, "\xff\x00\n\nx", "HTTP 500"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(c.status)
				_, _ = w.Write([]byte(c.body))
			}))
			defer s.Close()
			cfg := s.Client().Transport.(*http.Transport).TLSClientConfig
			_, err := cfssl.Sign(t.Context(), cfg, s.URL, cfssl.Request{CSR: "x"})
			if !errors.Is(err, cfssl.ErrRefused) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want one with %q", err, c.want)
			}
		})
	}
}

// A server that does not answer yet is accepted; one that answers for another CA is not.
func TestCheckServers(t *testing.T) {
	s, other := cfssltest.New(t), cfssltest.New(t)
	check := func() error {
		_, err := cfssl.New(nil, slog.New(slog.DiscardHandler)).CheckServers(t.Context(), other.CertPEM, nil,
			[]*swarm.ExternalCA{{URL: s.URL}})
		return err
	}
	if err := check(); err == nil {
		t.Error("a server with the certificate of another CA is accepted")
	}
	s.Stop()
	if err := check(); err != nil {
		t.Errorf("a server that does not run: %v", err)
	}
}
