package secrets

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"
	"time"
)

// handshake runs both sides, and returns their errors after one byte from the server: with TLS 1.3, the client notices
// only then that it is refused.
func handshake(t *testing.T, server, client *tls.Config) (cs, ss tls.ConnectionState, clientErr, serverErr error) {
	t.Helper()
	a, b := net.Pipe()
	deadline := time.Now().Add(time.Minute)
	_ = a.SetDeadline(deadline)
	_ = b.SetDeadline(deadline)
	sc, cc := tls.Server(a, server), tls.Client(b, client)
	done := make(chan error, 1)
	go func() {
		err := sc.Handshake()
		if err == nil {
			_, err = sc.Write([]byte{1})
		}
		ss = sc.ConnectionState()
		_ = a.Close()
		done <- err
	}()
	clientErr = cc.Handshake()
	if clientErr == nil {
		_, clientErr = cc.Read(make([]byte, 1))
	}
	cs = cc.ConnectionState()
	_ = b.Close()
	return cs, ss, clientErr, <-done
}

func TestTLS(t *testing.T) {
	a, b := mustAuthority(t), mustAuthority(t)
	now := time.Now()
	manager := mustIdentity(t, a, "manager1", RoleManager, now, time.Hour)
	worker := mustIdentity(t, a, "worker1", RoleWorker, now, time.Hour)
	foreign := mustIdentity(t, b, "manager1", RoleManager, now, time.Hour)
	expired := mustIdentity(t, a, "old", RoleManager, now.Add(-30*time.Minute), time.Minute)
	early := *mustIdentity(t, a, "early", RoleManager, now, time.Hour)
	early.now = func() time.Time { return now.Add(-30 * time.Minute * 3) }
	elsewhere := *manager
	elsewhere.peer.SwarmID = "swarm2"

	join, err := JoinTLS(a.CertPEM(), "h2")
	if err != nil {
		t.Fatal(err)
	}
	oldTLS := &tls.Config{MaxVersion: tls.VersionTLS12, InsecureSkipVerify: true}
	server := func(i *Identity) *tls.Config { return i.ServerTLS("h2") }
	client := func(i *Identity) *tls.Config { return i.ClientTLS("h2") }
	const checkClock = "check this machine's clock"
	tests := []struct {
		name           string
		server, client *tls.Config
		clientErr      error  // errors.Is
		clientText     string // or this in its text
		serverText     string
		peer           string
	}{
		{name: "manager to manager", server: server(manager), client: client(manager), peer: "manager1"},
		{name: "worker to manager", server: server(manager), client: client(worker), peer: "worker1"},
		{name: "no certificate", server: server(manager), client: join},
		{name: "unverified", server: server(manager), client: UnverifiedTLS("h2")},
		{name: "worker as server", server: server(worker), client: client(manager), clientErr: ErrRole},
		{name: "foreign server", server: server(foreign), client: client(worker), clientErr: ErrForeign},
		{name: "foreign client", server: server(manager), client: noVerifyConfig(foreign),
			serverText: "unknown authority"},
		{name: "client of another swarm with the same CA", server: server(&elsewhere), client: noVerifyConfig(worker),
			serverText: ErrForeign.Error()},
		{name: "server of another swarm", server: server(manager), client: client(&elsewhere), clientErr: ErrForeign},
		{name: "expired server", server: server(expired), client: client(worker), clientText: checkClock},
		{name: "expired client", server: server(manager), client: client(expired), serverText: "expired"},
		{name: "client's clock is behind", server: server(manager), client: client(&early), clientText: checkClock},
		{name: "old TLS", server: server(manager), client: oldTLS, clientText: "protocol version"},
		{name: "no common protocol", server: server(manager), client: manager.ClientTLS("smtp"),
			clientText: "application protocol"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			cs, ss, clientErr, serverErr := handshake(t, tt.server, tt.client)
			switch {
			case tt.serverText != "":
				if serverErr == nil || !strings.Contains(serverErr.Error(), tt.serverText) {
					t.Errorf("server: %v, want %q", serverErr, tt.serverText)
				}
				if clientErr == nil {
					t.Error("the client got no error")
				}
				return
			case tt.clientErr != nil:
				if !errors.Is(clientErr, tt.clientErr) {
					t.Errorf("client: %v, want %v", clientErr, tt.clientErr)
				}
				return
			case tt.clientText != "":
				if clientErr == nil || !strings.Contains(clientErr.Error(), tt.clientText) {
					t.Errorf("client: %v, want %q", clientErr, tt.clientText)
				}
				return
			}
			if clientErr != nil || serverErr != nil {
				t.Fatalf("client: %v, server: %v", clientErr, serverErr)
			}
			if cs.Version != tls.VersionTLS13 || cs.NegotiatedProtocol != "h2" {
				t.Errorf("version %x, protocol %q", cs.Version, cs.NegotiatedProtocol)
			}
			peer, err := PeerOf(ss)
			if tt.peer == "" {
				if !errors.Is(err, ErrNoCertificate) {
					t.Errorf("peer %+v, %v without a certificate", peer, err)
				}
				return
			}
			if err != nil || peer.NodeID != tt.peer {
				t.Errorf("peer %+v, %v", peer, err)
			}
			server, err := ServerOf(cs)
			if err != nil || server.NodeID != "manager1" {
				t.Errorf("server %+v, %v", server, err)
			}
		})
	}
}

// noVerifyConfig returns the configuration of a client that sends its certificate and does not verify the server.
func noVerifyConfig(i *Identity) *tls.Config {
	cfg := UnverifiedTLS("h2")
	cfg.Certificates = []tls.Certificate{i.cert}
	return cfg
}

func TestPeerOfNeverTrustsUnverified(t *testing.T) {
	i := mustIdentity(t, mustAuthority(t), "node1", RoleManager, time.Now(), time.Hour)
	cs := tls.ConnectionState{HandshakeComplete: true}
	cs.PeerCertificates = append(cs.PeerCertificates, i.leaf)
	if peer, err := PeerOf(cs); !errors.Is(err, ErrForeign) {
		t.Errorf("got %+v, %v", peer, err)
	}
}

func TestCheckTime(t *testing.T) {
	now := time.Now()
	i := mustIdentity(t, mustAuthority(t), "node1", RoleManager, now, time.Hour)
	if err := i.CheckTime(now); err != nil {
		t.Error(err)
	}
	for _, at := range []time.Time{now.Add(-2 * time.Hour), now.Add(2 * time.Hour)} {
		var clock *ClockError
		err := i.CheckTime(at)
		if !errors.As(err, &clock) || !strings.Contains(err.Error(), at.UTC().Format(time.RFC3339)) {
			t.Errorf("%v", err)
		}
	}
	if d := i.Issued().Sub(now); d < -time.Minute || d > time.Minute {
		t.Errorf("issued %s off", d)
	}
}
