package operating

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/smtp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const domain = "mail.example.org"

var mailProject = `
services:
  smtp:
    image: IMAGE
    command: [sh, /postfix]
    ports: ["2525:25"]
    secrets: [{source: tls, mode: 0400}]
    stop_grace_period: 1s
  imap:
    image: IMAGE
    command: [sh, /dovecot]
    ports: ["9993:993"]
    secrets: [{source: tls, target: /tls/mail.crt}, {source: tls, target: /tls/mail.key, mode: 0400}]` +
	strings.Replace(database, "OPTIONS", "-l -c ssl_cert_file=/db.crt -c ssl_key_file=/db.key", 1) + `
    ports: ["15432:5432"]
    secrets: [{source: tls, target: /db.crt}, {source: tls, target: /db.key, uid: "70", mode: 0400}]
volumes:
  pgdata:
secrets:
  tls:
    x-certificate: ` + domain

// TestCertificatesForTasks has a swarm without a site.
func TestCertificatesForTasks(t *testing.T) {
	s := newSwarm(t)
	ca := s.UseCA(t, acmetest.Options{})

	out, err := s.deploy(t, mailProject)
	if err == nil {
		t.Fatalf("a deploy succeeds although the domain leads nowhere:\n%s", out)
	}
	wantText(t, out, "there is no certificate for "+domain)

	ca.Point(domain, lab.Addr(2))
	_, _ = s.try("web", "retry", domain) // there is nothing to retry if the deploy was undone
	if out, err := s.deploy(t, mailProject); err != nil {
		t.Fatalf("%v\n%s\n%s", err, out, s.On(t, 1, "logs", "shop"))
	}
	first := awaitServers(t, ca.Roots, nil)
	wantText(t, s.On(t, 1, "web", "ls"), domain+" (for tasks)", "shop_imap", "ready")

	tasks := func() string { return s.On(t, 1, "stack", "ps", "--quiet", "shop") }
	before := tasks()
	if out, err := s.deploy(t, mailProject); err != nil || tasks() != before {
		t.Errorf("the same files replace tasks: %v\n%s", err, out)
	}
	if out, err := s.deploy(t, strings.Replace(mailProject, "/dovecot]", "/dovecot, second]", 1)); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	// Another CA is a reason for a renewal that a test need not wait for. Its first attempt may come before the name.
	next := s.UseCA(t, acmetest.Options{})
	next.Point(domain, lab.Addr(2))
	renewed := awaitServers(t, next.Roots, first)

	s.On(t, 1, "stack", "rollback", "shop")
	if after := awaitServers(t, next.Roots, first); !after.Equal(renewed) {
		t.Error("the certificate has changed again")
	}
}

// awaitServers waits until all three servers have the same valid certificate, which is not old.
func awaitServers(t *testing.T, roots *x509.CertPool, old *x509.Certificate) (shared *x509.Certificate) {
	t.Helper()
	config := &tls.Config{RootCAs: roots, ServerName: domain}
	lab.Eventually(t, patience, "the servers' certificate", func() error {
		shared = nil
		for port, negotiate := range map[string]negotiation{"2525": viaSMTP, "9993": viaIMAP, "15432": viaPostgres} {
			got, err := negotiate.at(port, config)
			switch {
			case err != nil:
				return fmt.Errorf("port %s: %w", port, err)
			case got.Equal(old), shared != nil && !got.Equal(shared):
				return fmt.Errorf("port %s has another certificate", port)
			}
			shared = got
		}
		return nil
	})
	return shared
}

// negotiation is how the clients of a protocol begin TLS.
type negotiation func(net.Conn, *tls.Config) (tls.ConnectionState, error)

func (negotiate negotiation) at(port string, config *tls.Config) (*x509.Certificate, error) {
	conn, err := net.Dial("tcp", net.JoinHostPort(lab.Addr(1), port))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))

	state, err := negotiate(conn, config)
	if err != nil {
		return nil, err
	}
	return state.PeerCertificates[0], nil
}

func viaSMTP(conn net.Conn, config *tls.Config) (tls.ConnectionState, error) {
	client, err := smtp.NewClient(conn, domain)
	if err != nil {
		return tls.ConnectionState{}, err
	}
	err = client.StartTLS(config)
	state, _ := client.TLSConnectionState()
	return state, err
}

func viaIMAP(conn net.Conn, config *tls.Config) (tls.ConnectionState, error) {
	secure, greeting := tls.Client(conn, config), make([]byte, 4)
	if _, err := io.ReadFull(secure, greeting); err != nil || string(greeting) != "* OK" {
		return tls.ConnectionState{}, errors.Join(err, fmt.Errorf("the greeting is %q", greeting))
	}
	return secure.ConnectionState(), nil
}

func viaPostgres(conn net.Conn, config *tls.Config) (tls.ConnectionState, error) {
	const sslRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f"
	_, _ = io.WriteString(conn, sslRequest) // the read reports an error, too
	answer := make([]byte, 1)
	if _, err := conn.Read(answer); err != nil || answer[0] != 'S' {
		return tls.ConnectionState{}, errors.Join(err, fmt.Errorf("the answer is %q", answer))
	}

	secure := tls.Client(conn, config)
	err := secure.Handshake()
	return secure.ConnectionState(), err
}
