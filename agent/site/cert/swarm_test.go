package cert

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // the tests mostly wait; the command line overrides it
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/letsencrypt/pebble/v2/va.VAImpl.processTasks"))
}

const shop = "shop.example.org"

var quiet = slog.New(slog.DiscardHandler)

// fakeSwarm is a store with a Leader, and a manager that answers challenges on two loopback ports.
type fakeSwarm struct {
	*testing.T
	store  *state.Store
	leader *Leader
	ca     *acmetest.CA
	keys   *Keyring
	// plain is the server of the HTTP port.
	plain *httptest.Server
	// plainBroken makes it drop all connections. Another test could get its port if it were closed.
	plainBroken atomic.Bool
	stop        func() // ends the leader's term

	applying sync.Mutex
}

// newSwarm has no CA, and no node with a Keyring. Its leader connects to loopback addresses only.
func newSwarm(t *testing.T) *fakeSwarm {
	s := &fakeSwarm{T: t, store: state.New()}
	s.put(&state.Cluster{ID: "swarm", Level: state.Level})
	s.leader = NewLeader(LeaderConfig{Store: s.store, Propose: s.propose, Logger: quiet, Loopback: true,
		Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if !strings.HasPrefix(addr, "127.0.0.1:") {
				t.Errorf("the leader connects to %s", addr)
				return nil, errors.New("not on loopback")
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		}})
	s.lead()
	return s
}

// newSwarmWithCA has a CA, at which shop points to the swarm's manager.
func newSwarmWithCA(t *testing.T, o acmetest.Options) *fakeSwarm {
	s := newSwarm(t)
	s.keys = s.addNode("manager", swarm.NodeRoleManager)
	s.plain = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.plainBroken.Load() {
			panic(http.ErrAbortHandler)
		}
		host, _, _ := net.SplitHostPort(r.Host)
		answer, _ := s.keys.Token(host, path.Base(r.URL.Path))
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(s.plain.Close)
	secure := httptest.NewUnstartedServer(nil)
	secure.TLS = &tls.Config{GetCertificate: s.keys.Certificate, NextProtos: []string{"acme-tls/1"}}
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	t.Cleanup(secure.Close)
	o.HTTPPort, o.TLSPort = s.plain.Listener.Addr().(*net.TCPAddr).Port, secure.Listener.Addr().(*net.TCPAddr).Port
	s.ca = acmetest.New(t, o)
	t.Cleanup(func() { s.stop() }) // before the CA, which waits for its clients
	s.ca.Point(shop, "127.0.0.1")
	s.label(state.LabelACMERoots, string(s.ca.ServerPEM))
	s.label(state.LabelACMEDirectory, s.ca.Directory)
	return s
}

// background runs f until the result is called, or the test ends.
func background(t *testing.T, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

func (s *fakeSwarm) lead() {
	s.stop = background(s.T, func(ctx context.Context) {
		if err := s.leader.Run(ctx); err != nil {
			s.Error(err)
		}
	})
}

func (s *fakeSwarm) propose(ctx context.Context, b state.Batch) (uint64, error) {
	s.applying.Lock()
	defer s.applying.Unlock()
	data, err := b.Encode(state.Level)
	if err = errors.Join(err, ctx.Err()); err == nil {
		b, err = state.DecodeBatch(data)
	}
	if err != nil {
		return 0, err
	}
	index := s.store.View().Index() + 1
	return index, s.store.Apply(index, b)
}

func (s *fakeSwarm) apply(op state.Op) {
	s.Helper()
	if _, err := s.propose(s.Context(), state.Batch{Ops: []state.Op{op}, Time: time.Now()}); err != nil {
		s.Fatal(err)
	}
}

func (s *fakeSwarm) put(o state.Object) { s.Helper(); s.apply(*write(o).op) }
func (s *fakeSwarm) remove(o state.Object) {
	s.Helper()
	s.apply(state.Op{Action: state.Delete, Object: o})
}

func edit[T object](s *fakeSwarm, get func(state.View) T, change func(T)) {
	s.Helper()
	if err := update(s.Context(), s.leader, get, func(o T) error { change(o); return nil }); err != nil {
		s.Fatal(err)
	}
}

func (s *fakeSwarm) editCertificate(host string, change func(*state.Certificate)) {
	edit(s, func(v state.View) *state.Certificate { return v.Certificate(host) }, change)
}

func (s *fakeSwarm) label(key, value string) {
	edit(s, state.View.Cluster, func(c *state.Cluster) {
		if c.Spec.Labels == nil {
			c.Spec.Labels = map[string]string{}
		}
		c.Spec.Labels[key] = value
	})
}

// deploy creates the only service, or changes its sites.
func (s *fakeSwarm) deploy(sites string) {
	s.Helper()
	service := &state.Service{ID: "web"}
	if old := s.store.View().Service("web"); old != nil {
		service = old.Clone()
	}
	service.Spec.Annotations = swarm.Annotations{Name: "web", Labels: map[string]string{state.LabelWeb: sites}}
	s.put(service)
}

// secret creates a secret, or replaces it.
func (s *fakeSwarm) secret(name string, data ...[]byte) {
	if old := s.store.View().SecretByName(name); old != nil {
		s.remove(old)
	}
	spec := swarm.SecretSpec{Name: name, Data: bytes.Join(data, nil)}
	s.put(&state.Secret{ID: state.NewID(), Spec: spec})
}

func (s *fakeSwarm) keyringConfig(id string) KeyringConfig {
	sealer, err := secrets.NewSealer(bytes.Repeat([]byte{1}, 32))
	if err != nil {
		s.Fatal(err)
	}
	return KeyringConfig{NodeID: id, Dir: s.TempDir(), Sealer: sealer, Logger: quiet,
		Call: func(ctx context.Context, _, path string, in, out any) error {
			body, _ := json.Marshal(in)
			w, ctx := httptest.NewRecorder(), rpc.WithPeer(ctx, secrets.Peer{NodeID: id})
			s.leader.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(body)))
			if w.Code != http.StatusOK || w.Body.Len() > 1<<20 {
				return fmt.Errorf("status %d, %d bytes", w.Code, w.Body.Len())
			}
			return json.Unmarshal(w.Body.Bytes(), out)
		},
		Answers: func(netip.Addr) bool { return true },
		Nodes:   func() map[string]state.AssignedNode { return nil },
		Dial:    func(context.Context, netip.AddrPort) (net.Conn, error) { return nil, errors.New("no mesh") },
	}
}

func (s *fakeSwarm) addNode(id string, role swarm.NodeRole) *Keyring {
	s.put(&state.Node{ID: id, Spec: swarm.NodeSpec{Role: role}, Status: swarm.NodeStatus{State: swarm.NodeStateReady}})
	k := NewKeyring(s.keyringConfig(id))
	k.SetLeader("leader")
	k.SetServing(true)
	background(s.T, k.Run)
	return k
}

// await returns the certificate of a host as soon as it is as wanted.
func (s *fakeSwarm) await(host string, wanted func(*state.Certificate) bool) (c *state.Certificate) {
	s.Helper()
	defer func() {
		if s.Failed() && c != nil {
			s.Logf("source %q, failure %+v", c.Source, c.Failure)
		}
	}()
	polltest.Until(s.T, "the certificate is as wanted", func() bool {
		c = s.store.View().Certificate(host)
		return c != nil && wanted(c)
	})
	return c
}

func issued(c *state.Certificate) bool { return c.Chain != nil && c.Failure == nil && c.Order == nil }

func replaces(old *state.Certificate) func(*state.Certificate) bool {
	return func(c *state.Certificate) bool { return issued(c) && !bytes.Equal(c.Chain, old.Chain) }
}

func failed(c *state.Certificate) bool { return c.Failure != nil }

func refusedTimes(n int) func(*state.Certificate) bool {
	return func(c *state.Certificate) bool { return c.Failure != nil && c.Failure.Refusals >= n }
}

// served returns what a node shows for a host; nil for nothing.
func served(k *Keyring, host string) *tls.Certificate {
	cert, _ := k.Certificate(&tls.ClientHelloInfo{ServerName: host})
	return cert
}

// verify waits until a node serves c, and checks that clients with roots accept it.
func (s *fakeSwarm) verify(k *Keyring, c *state.Certificate, roots *x509.CertPool) {
	s.Helper()
	polltest.Until(s.T, "the node serves the certificate", func() bool {
		cert := served(k, c.Host)
		return cert != nil && string(cert.Certificate[0]) == string(leafOf(c.Chain).Raw)
	})
	between := x509.NewCertPool()
	between.AppendCertsFromPEM(c.Chain)
	o := x509.VerifyOptions{DNSName: c.Host, Roots: roots, Intermediates: between}
	if _, err := leafOf(c.Chain).Verify(o); err != nil {
		s.Error(err)
	}
}

func (s *fakeSwarm) wantOrders(n int) {
	s.Helper()
	if got := s.ca.Orders(); got != n {
		s.Errorf("the CA has %d orders, want %d", got, n)
	}
}
