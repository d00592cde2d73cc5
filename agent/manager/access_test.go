package manager

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

// wantAccess has the access of every route of the control port once more: rpc's table of routes says why. A slip there
// would open a route to the wrong callers, or move a path that released versions use.
var wantAccess = map[string]rpc.Access{
	"GET /v1/ca":             rpc.AccessAnyone,
	"POST /v1/join":          rpc.AccessAnyone,
	"POST /v1/return":        rpc.AccessAnyone,
	"POST /v1/renew":         rpc.AccessMember,
	"POST /v1/session":       rpc.AccessMember,
	"POST /v1/volume-set":    rpc.AccessMember,
	"POST /v1/content":       rpc.AccessMember,
	"POST /v1/logs/{id}":     rpc.AccessMember,
	"POST /v1/attachable":    rpc.AccessMember,
	"POST /v1/attach":        rpc.AccessMember,
	"POST /v1/disconnect":    rpc.AccessMember,
	"POST /v1/detach":        rpc.AccessMember,
	"POST /v1/withdraw":      rpc.AccessMember,
	"POST /v1/volume-needs":  rpc.AccessMember,
	"POST /v1/volume-gone":   rpc.AccessMember,
	"POST /v1/removed":       rpc.AccessMember,
	"POST /v1/site-keys":     rpc.AccessMember,
	"POST /v1/lease":         rpc.AccessMember,
	"POST /v1/quorum":        rpc.AccessRaft,
	"POST /v1/quorum/leader": rpc.AccessManager,
	"POST /v1/quorum/leave":  rpc.AccessManager,
	"/v1/api/":               rpc.AccessManager,
}

// callers of the control port, with what they may reach.
type callers struct {
	name string
	id   *secrets.Identity // nil: without a certificate
	most rpc.Access
	raft bool
}

// TestAccess: each route of the control port refuses whom it is not for, before it has read a byte of the request.
func TestAccess(t *testing.T) {
	authority := secretstest.Authority(t)
	server := secretstest.Identity(t, authority, "self", secrets.RoleManager)
	addr := startControl(t, authority, server)

	old := time.Now().Add(-50 * time.Minute)
	node := func(name string, role secrets.Role) *secrets.Identity {
		return secretstest.Identity(t, authority, name, role)
	}
	for _, c := range []callers{
		{"nobody", nil, rpc.AccessAnyone, false},
		{"worker", node("worker", secrets.RoleWorker), rpc.AccessMember, false},
		{"manager", node("manager", secrets.RoleManager), rpc.AccessManager, true},
		{"demoted manager", node("demoted", secrets.RoleManager), rpc.AccessMember, false},
		{"removed manager", node("removed", secrets.RoleManager), rpc.AccessAnyone, false},
		{"removed worker", node("removed", secrets.RoleWorker), rpc.AccessAnyone, false},
		{"unknown worker", node("unknown", secrets.RoleWorker), rpc.AccessAnyone, false},
		// A manager that was away does not know whom the others have taken in meanwhile (dispatch.Authorizer).
		{"unknown manager", node("unknown", secrets.RoleManager), rpc.AccessAnyone, true},
		{
			"expired worker", secretstest.IdentityAt(t, authority, "worker", secrets.RoleWorker, old, time.Minute), -1,
			false,
		},
		{
			"expired manager", secretstest.IdentityAt(t, authority, "manager", secrets.RoleManager, old, time.Minute),
			-1, false,
		},
		{
			"manager of another swarm",
			secretstest.Identity(t, secretstest.Authority(t), "manager", secrets.RoleManager), -1, false,
		},
		{
			"worker of another swarm", secretstest.Identity(t, secretstest.Authority(t), "worker", secrets.RoleWorker),
			-1, false,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			for pattern, access := range wantAccess {
				may := access <= c.most || (access == rpc.AccessRaft && c.raft)
				if err := c.call(t, addr, pattern); may && err != nil {
					t.Errorf("%s (for %s): refused: %v", pattern, access, err)
				} else if !may && err == nil {
					t.Errorf("%s (for %s): let in", pattern, access)
				}
			}
			if got := c.raftStream(t, addr); got != c.raft {
				t.Errorf("raft stream: served %t, want %t", got, c.raft)
			}
		})
	}
}

// startControl serves a manager's control port with all its routes, over a store that knows some nodes.
func startControl(t *testing.T, authority *secrets.Authority, self *secrets.Identity) string {
	t.Helper()
	ln, err := rpc.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	identity := func() *secrets.Identity { return self }
	client, err := rpc.NewClient(rpc.ClientConfig{Identity: identity})
	if err != nil {
		t.Fatal(err)
	}
	seal, err := secrets.NewSealer(self.StorageKeys()...)
	if err != nil {
		t.Fatal(err)
	}
	k, err := New(Config{
		NodeID:    self.NodeID(),
		Advertise: netip.MustParseAddrPort(ln.Addr().String()),
		Dir:       t.TempDir(),
		Sealer:    seal,
		Identity:  identity,
		Client:    client,
		Managers:  func() []string { return nil },
		Forwarded: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
		NewSwarm:  func() *NewSwarm { return nil },
		Logger:    slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	routes := map[string]rpc.Access{}
	for _, r := range k.server.Routes() {
		routes[r.Pattern()] = r.Access
	}
	if d := cmp.Diff(wantAccess, routes); d != "" {
		t.Errorf("routes and their access (-want +got):\n%s", d)
	}
	fillStore(t, k.store, authority)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- k.server.Run(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	go func() { // takes raft streams, as raft would, and answers each with a byte
		for {
			c, err := k.stream.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write([]byte{1})
			t.Cleanup(func() { c.Close() })
		}
	}()
	return ln.Addr().String()
}

func fillStore(t *testing.T, store *state.Store, authority *secrets.Authority) {
	t.Helper()
	key, err := authority.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	batch := state.Batch{Time: time.Now(), Ops: []state.Op{{Action: state.Create, Object: &state.Cluster{
		ID: secretstest.SwarmID, RootCert: authority.CertPEM(), RootKey: key,
		RemovedNodes: map[string]time.Time{"removed": time.Now().Add(time.Hour)},
	}}}}
	for id, role := range map[string]swarm.NodeRole{
		"self": swarm.NodeRoleManager, "manager": swarm.NodeRoleManager, "demoted": swarm.NodeRoleWorker,
		"worker": swarm.NodeRoleWorker,
	} {
		batch.Ops = append(batch.Ops,
			state.Op{Action: state.Create, Object: &state.Node{ID: id, Role: role, Spec: swarm.NodeSpec{Role: role}}})
	}
	if _, err := rafttest.NewProposer(store).Propose(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
}

// call sends something that no route can read. Who is let in hears that, or that there is no leader; who is not hears
// nothing of it. The error is the refusal.
func (c callers) call(t *testing.T, addr, pattern string) error {
	t.Helper()
	method, path, ok := strings.Cut(pattern, " ")
	if !ok {
		method, path = http.MethodGet, pattern+"info"
	}
	rt := &http.Transport{TLSClientConfig: c.tls(rpc.ProtoHTTP), ForceAttemptHTTP2: true}
	defer rt.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), method, "https://"+addr+strings.ReplaceAll(path, "{id}", "x"),
		strings.NewReader("{"))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Meshswarm-Level", strconv.Itoa(state.Level))
	resp, err := rt.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
		text, _ := io.ReadAll(resp.Body)
		return errors.New(string(text))
	}
	return nil
}

// tls shows the caller's certificate, and trusts anybody: it is the server that must refuse.
func (c callers) tls(proto string) *tls.Config {
	if c.id == nil {
		return secrets.UnverifiedTLS(proto)
	}
	cfg := c.id.ClientTLS(proto)
	cfg.VerifyConnection = nil
	return cfg
}

// raftStream tells whether the caller gets through to raft.
func (c callers) raftStream(t *testing.T, addr string) bool {
	t.Helper()
	conn, err := tls.Dial("tcp", addr, c.tls(rpc.ProtoRaft))
	if err != nil {
		return false
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	_, err = io.ReadFull(conn, make([]byte, 1))
	if ne, ok := err.(net.Error); ok && ne.Timeout() {
		t.Error("raft stream: neither served nor ended")
	}
	return err == nil
}
