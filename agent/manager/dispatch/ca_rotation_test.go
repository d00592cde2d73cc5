package dispatch

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

// member is a node that renews its certificate, and trusts the CAs that the leader sends.
type member struct {
	node
	identity *atomic.Pointer[secrets.Identity]
	renewer  *Renewer
}

// runMember starts the session and the Renewer of a node that is in the store. identity is the node's, and changes.
func (f *swarmFixture) runMember(id string, identity *atomic.Pointer[secrets.Identity], managers ...*manager) *member {
	f.t.Helper()
	n := &member{identity: identity}
	addrs := func() (out []string) {
		for _, m := range managers {
			out = append(out, m.addr)
		}
		return out
	}
	client, err := rpc.NewClient(rpc.ClientConfig{Identity: identity.Load})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(client.Close)
	n.renewer, err = NewRenewer(RenewerConfig{RPC: client, Managers: addrs, Identity: identity.Load,
		Replace: func(i *secrets.Identity) error {
			identity.Store(i)
			n.client.Reconnect()
			return nil
		}})
	if err != nil {
		f.t.Fatal(err)
	}
	n.client, err = NewClient(ClientConfig{
		RPC: client, Managers: addrs, Handler: n, Renew: n.renewer.Renew,
		Facts: func() Facts {
			return Facts{
				Description: swarm.NodeDescription{Hostname: id},
				MinPort:     1024,
				Trusts:      identity.Load().Trusts(),
			}
		},
		Trust: func(roots []byte) {
			next, err := identity.Load().WithRoots(roots)
			if err != nil {
				f.t.Errorf("%s: %v", id, err)
				return
			}
			identity.Store(next)
			n.client.Refresh()
		},
	})
	if err != nil {
		f.t.Fatal(err)
	}
	stops := []func(){
		f.run("renewals of "+id, n.renewer.Run),
		f.run("client of "+id, func(ctx context.Context) error { return n.client.Run(ctx) }),
	}
	n.stop = func() {
		for _, stop := range stops {
			stop()
		}
	}
	return n
}

func (f *swarmFixture) worker(id string) *atomic.Pointer[secrets.Identity] {
	f.addNode(id, swarm.NodeRoleWorker)
	var p atomic.Pointer[secrets.Identity]
	p.Store(secretstest.Identity(f.t, f.authority, id, secrets.RoleWorker))
	return &p
}

// beginRotation begins a CA rotation, like package agent/manager.
func (f *swarmFixture) beginRotation() *secrets.Authority {
	f.t.Helper()
	next := secretstest.Authority(f.t)
	cross, err := f.authority.CrossSign(next, time.Now())
	if err != nil {
		f.t.Fatal(err)
	}
	key, err := next.KeyPEM()
	if err != nil {
		f.t.Fatal(err)
	}
	change(f, f.store.View().Cluster(), func(c *state.Cluster) {
		c.Rotation = &state.RootRotation{Cert: next.CertPEM(), Key: key, ID: next.ID(), Cross: cross}
	})
	return next
}

// A CA rotation continues when the leader dies, and waits for a node that is away. A node can join meanwhile.
func TestRotation(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	first, second := f.startManager("m1").lead(), f.startManager("m2")
	for _, m := range []*manager{first, second} {
		f.addNode(m.id, swarm.NodeRoleManager)
		f.runMember(m.id, &m.identity, first, second)
	}
	w1, away := f.worker("w1"), f.worker("away")
	f.runMember("w1", w1, first, second)
	gone := f.runMember("away", away, first, second)
	for _, id := range []string{"m1", "m2", "w1", "away"} {
		f.becomes(id, swarm.NodeStateReady)
	}
	gone.stop()
	next := f.beginRotation()
	has := func(id string) func() bool {
		return func() bool { return f.store.View().Node(id).Issuer == next.ID() }
	}
	polltest.Until(t, "w1's certificate of the new CA", has("w1"))

	first.stopTerm()
	second.lead()
	polltest.Until(t, "certificates of both managers", func() bool { return has("m1")() && has("m2")() })
	joined, _, err := rpc.Join(t.Context(), second.addr, f.tokens.Worker, rpc.JoinRequest{Hostname: "late"})
	if err != nil {
		t.Fatal(err)
	}
	var late atomic.Pointer[secrets.Identity]
	late.Store(joined)
	f.runMember(joined.NodeID(), &late, first, second)
	f.becomes(joined.NodeID(), swarm.NodeStateReady)
	if c := f.store.View().Cluster(); c.Rotation == nil || c.RootID != f.authority.ID() {
		t.Fatal("the rotation ended without the node that is away")
	}

	f.runMember("away", away, first, second)
	polltest.Until(t, "the end", func() bool { return f.store.View().Cluster().Rotation == nil })
	for name, p := range map[string]*atomic.Pointer[secrets.Identity]{
		"m1":   &first.identity,
		"m2":   &second.identity,
		"w1":   w1,
		"away": away,
		"late": &late,
	} {
		polltest.Until(t, name+" trusts the new CA only", func() bool {
			return slices.Equal(p.Load().Trusts(), []string{next.ID()})
		})
	}
	if err := joinError(t, second.addr, f.tokens.Worker); !errors.Is(err, secrets.ErrPin) {
		t.Errorf("with the old token: %v", err)
	}
	// Anyone can get the new CA's certificate, and combine its digest with the secret part of an old token.
	old, err := secrets.ParseToken(f.tokens.Worker)
	if err != nil {
		t.Fatal(err)
	}
	old.Digest = next.Digest()
	if err := joinError(t, second.addr, old.Text()); !errors.Is(err, rpc.ErrBadToken) {
		t.Errorf("with the old token's secret: %v", err)
	}
	if err := joinError(t, first.addr, f.store.View().Cluster().JoinTokens.Worker); err != nil {
		t.Errorf("with the new token: %v", err)
	}
	// The old CA's key is worthless now.
	forged := secretstest.Identity(t, f.authority, "m1", secrets.RoleManager)
	if err := f.rpcClient(forged).Call(t.Context(), second.addr, rpc.PathRenew, renewRequest{}, nil); err == nil {
		t.Error("a certificate of the old CA is accepted")
	}
}

// After a rotation was cancelled, all nodes have certificates of the old CA again.
func TestRotationCancelled(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.addNode("m1", swarm.NodeRoleManager)
	f.runMember("m1", &m.identity, m)
	f.becomes("m1", swarm.NodeStateReady)
	f.worker("away") // so that the rotation does not end
	next := f.beginRotation()
	polltest.Until(t, "a certificate of the new CA", func() bool {
		return f.store.View().Node("m1").Issuer == next.ID()
	})
	change(f, f.store.View().Cluster(), func(c *state.Cluster) { c.Rotation = nil })
	polltest.Until(t, "a certificate of the old CA", func() bool {
		return f.store.View().Node("m1").Issuer == f.authority.ID() &&
			slices.Equal(m.identity.Load().Trusts(), []string{f.authority.ID()})
	})
}

// A node whose certificate has expired gets a new one with its key, unless it was removed.
func TestExpired(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	expired := func(id string) *atomic.Pointer[secrets.Identity] {
		p := f.worker(id)
		p.Store(secretstest.IdentityAt(t, f.authority, id, secrets.RoleWorker, time.Now().Add(-30*time.Minute),
			time.Minute))
		return p
	}
	p := expired("w1")
	f.runMember("w1", p, m)
	f.becomes("w1", swarm.NodeStateReady)
	if err := p.Load().CheckTime(time.Now()); err != nil {
		t.Error(err)
	}

	removed := expired("w2")
	change(f, f.store.View().Cluster(), func(c *state.Cluster) {
		c.RemovedNodes = map[string]time.Time{"w2": time.Now().Add(time.Hour)}
	})
	client := f.rpcClient(removed.Load())
	r, err := NewRenewer(RenewerConfig{
		RPC: client, Managers: func() []string { return []string{m.addr} }, Identity: removed.Load,
		Replace: func(*secrets.Identity) error { t.Error("a removed node got a certificate"); return nil },
		Self: func(context.Context, []byte) (Signed, error) {
			t.Error("it signed for itself")
			return Signed{}, errors.New("no")
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Run(t.Context()); !errors.Is(err, rpc.ErrRemoved) {
		t.Error(err)
	}
}

// A running node replaces a certificate that was signed with a clock that was ahead. The new one outlasts it, in case
// the clock is wrong now.
func TestCertificateFromTheFuture(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	future := time.Now().AddDate(0, 0, 100)
	early := secretstest.IdentityAt(t, f.authority, "w1", secrets.RoleWorker, future, secrets.DefaultValidity)
	id := f.worker("w1")
	id.Store(early)

	r, err := NewRenewer(RenewerConfig{
		RPC: f.rpcClient(early), Managers: func() []string { return []string{m.addr} }, Identity: id.Load,
		Replace: func(next *secrets.Identity) error { id.Store(next); return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	f.run("renewals", r.Run)

	polltest.Until(t, "a valid certificate", func() bool { return id.Load().CheckTime(time.Now()) == nil })
	if err := id.Load().CheckTime(early.Expiry()); err != nil {
		t.Errorf("it ends before the old one: %v", err)
	}
}

// A leader with a wrong clock locks no node out: a valid certificate is not replaced by one that is not valid yet.
func TestLeaderAheadOfTime(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	leaders := newClock()
	leaders.advance(24 * time.Hour)
	f.clock = leaders
	m := f.startManager("m1").lead()
	id := f.worker("w1")
	first := id.Load()
	r, err := NewRenewer(RenewerConfig{
		RPC: f.rpcClient(first), Managers: func() []string { return []string{m.addr} }, Identity: id.Load,
		Replace: func(next *secrets.Identity) error { id.Store(next); return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	var apart *secrets.ClockError
	if err := r.RenewOnce(t.Context()); !errors.As(err, &apart) || id.Load() != first {
		t.Errorf("renewed with a certificate that is valid tomorrow: %v", err)
	}
	leaders.advance(-24 * time.Hour)
	if err := r.RenewOnce(t.Context()); err != nil || id.Load() == first {
		t.Errorf("not renewed by a leader with the right time: %v", err)
	}
}

// A manager signs its own certificate if no other manager has a valid one.
func TestExpiredManagers(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	var id atomic.Pointer[secrets.Identity]
	id.Store(secretstest.IdentityAt(t, f.authority, "m1", secrets.RoleManager, time.Now().Add(-30*time.Minute),
		time.Minute))
	m := f.startManager("m1").lead()
	m.identity.Store(id.Load())
	r, err := NewRenewer(RenewerConfig{
		RPC: f.rpcClient(id.Load()), Managers: func() []string { return []string{m.addr} }, Identity: id.Load,
		Replace: func(next *secrets.Identity) error { id.Store(next); return nil },
		Self: func(ctx context.Context, csr []byte) (Signed, error) {
			return Sign(ctx, f.store.View().Cluster(), nil, csr, "m1", swarm.NodeRoleManager, time.Now())
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	f.run("renewals", r.Run)
	polltest.Until(t, "a valid certificate", func() bool { return id.Load().CheckTime(time.Now()) == nil })
}

// A certificate is renewed between 50 and 80 % of its validity, by the wall clock.
func TestRenewalWindow(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.addNode("w1", swarm.NodeRoleWorker)
	const validity = 90 * 24 * time.Hour
	var id atomic.Pointer[secrets.Identity]
	id.Store(secretstest.IdentityAt(t, f.authority, "w1", secrets.RoleWorker, time.Now(), validity))
	clock := newClock()
	start := clock.Now()
	first := id.Load()
	r, err := NewRenewer(RenewerConfig{
		RPC:      f.rpcClient(first),
		Managers: func() []string { return []string{m.addr} },
		Identity: id.Load,
		Clock:    clock,
		Replace:  func(next *secrets.Identity) error { id.Store(next); return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	f.run("renewals", r.Run)
	// The clock moves only while the renewer sleeps. Otherwise a slow renewal would outlast the new certificate.
	const step = 6 * time.Hour
	for {
		polltest.Until(t, "the renewer sleeps", clock.awaited)
		if id.Load() != first || clock.Now().Sub(start) > validity {
			break
		}
		clock.advance(step)
	}
	if after := clock.Now().Sub(start); after < validity/2-time.Hour || after > validity*8/10+step {
		t.Errorf("the certificate was kept for %s of %s", after, validity)
	}
}

// A repeated join request adds one node only, and the token must be valid when the node is stored.
func TestJoinOnce(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	_, csr, err := secrets.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	join := func(token string) (resp rpc.JoinResponse, err error) {
		err = f.rpcClient(secretstest.Identity(t, f.authority, "x", secrets.RoleWorker)).Call(
			t.Context(), m.addr, rpc.PathJoin, rpc.JoinRequest{Token: token, CSR: csr}, &resp)
		return resp, err
	}
	ids := make(chan string, 4)
	for range cap(ids) {
		go func() {
			resp, err := join(f.tokens.Worker)
			if err != nil {
				t.Error(err)
			}
			ids <- resp.NodeID
		}()
	}
	first := <-ids
	for range cap(ids) - 1 {
		if id := <-ids; id != first {
			t.Errorf("nodes %s and %s of one request", first, id)
		}
	}
	if n := len(f.store.View().Nodes()); n != 1 {
		t.Errorf("%d nodes", n)
	}
	if _, err := join(f.tokens.Manager); err == nil {
		t.Error("the request of a worker added a manager")
	}
	// The same request much later: the store gets the expiry of the newer certificate, because a removed node is
	// refused until then.
	change(f, f.store.View().Node(first), func(n *state.Node) { n.CertExpiry = time.Now().Add(time.Hour) })
	if _, err := join(f.tokens.Worker); err != nil {
		t.Error(err)
	}
	if end := f.store.View().Node(first).CertExpiry; time.Until(end) < 24*time.Hour {
		t.Errorf("in the store the node's certificates expire at %v", end)
	}
	change(f, f.store.View().Node(first), func(n *state.Node) { n.Issuer = f.authority.ID() })
	if _, err := join(f.tokens.Worker); !errors.Is(err, rpc.ErrBadRequest) {
		t.Errorf("repeated after the node had a session: %v", err)
	}
	old := f.tokens.Worker
	change(f, f.store.View().Cluster(), func(c *state.Cluster) { c.JoinTokens.Worker = f.token() })
	if _, err := join(old); !errors.Is(err, rpc.ErrBadToken) {
		t.Errorf("rotated token: %v", err)
	}
}
