package dispatch

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// maxJoins limits the joins and renewals that are worked on at once.
const maxJoins = 16

const (
	// joinTimeout is how long a join or renewal waits for the ones before it.
	joinTimeout = 10 * time.Second
	// maxRenewals is how many certificates a node may request in a minute: each is an entry in the log of all managers.
	maxRenewals = 10
	// maxAbsent limits the nodes that have joined from one address and have never opened a session.
	maxAbsent = 100
)

// JoinerConfig is the configuration of a Joiner.
type JoinerConfig struct {
	Store    *state.Store
	Proposer Proposer
	// Leader returns the leader's control address ("" if there is none), and whether that is this manager.
	Leader func() (addr string, self bool)
	// ExternalCA signs if the managers do not have the CA's key. Optional.
	ExternalCA ExternalCA
	Clock      Clock // nil: the machine's
	Logger     *slog.Logger
}

// Joiner adds members: it answers join requests and renews certificates, on the leader. On other managers it answers
// with the leader's address.
type Joiner struct {
	cfg   JoinerConfig
	log   *slog.Logger
	slots chan struct{}

	logLimiter *rpc.LogLimiter
	renewals   *nodeLimiter
}

// NewJoiner returns a Joiner; Register puts it on the control port.
func NewJoiner(cfg JoinerConfig) (*Joiner, error) {
	if cfg.Store == nil || cfg.Proposer == nil || cfg.Leader == nil {
		return nil, errors.New("dispatch: a Joiner needs Store, Proposer and Leader")
	}
	cfg.Clock = cmp.Or[Clock](cfg.Clock, systemClock{})
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	log := cfg.Logger.With("component", "join")
	return &Joiner{
		cfg:        cfg,
		log:        log,
		slots:      make(chan struct{}, maxJoins),
		logLimiter: rpc.NewLogLimiter(log),
		renewals:   newNodeLimiter(maxRenewals, time.Minute),
	}, nil
}

// Register registers the Joiner's routes on the control port.
func (j *Joiner) Register(s *rpc.Server) {
	s.Handle(rpc.PathJoin, http.HandlerFunc(j.ServeJoin))
	s.Handle(rpc.PathRenew, http.HandlerFunc(j.ServeRenew))
	s.Handle(rpc.PathReturn, http.HandlerFunc(j.ServeReturn))
}

// acquire reads a request into v, and waits until it may be worked on; release must be called after that. A slow sender
// does not delay other requests, because the whole request is read first.
func (j *Joiner) acquire(r *http.Request, v any) (leader string, release func(), err error) {
	leader, self := j.cfg.Leader()
	if !self {
		return "", nil, rpc.NotLeader(leader)
	}
	if err := rpc.ReadJSON(r, v); err != nil {
		return "", nil, err
	}
	select {
	case j.slots <- struct{}{}:
		return leader, func() { <-j.slots }, nil
	case <-time.After(joinTimeout):
		return "", nil, rpc.ErrTooMany.With("try again in a moment")
	case <-r.Context().Done():
		return "", nil, context.Cause(r.Context())
	}
}

// ServeJoin is the handler of POST /v1/join.
func (j *Joiner) ServeJoin(w http.ResponseWriter, r *http.Request) {
	var req rpc.JoinRequest
	leader, release, err := j.acquire(r, &req)
	if err != nil {
		rpc.WriteError(w, err)
		return
	}
	defer release()
	resp, err := j.join(r.Context(), leader, req, remoteHost(r))
	if err != nil {
		j.logLimiter.Warn(remoteHost(r), "join refused", "err", err)
		rpc.WriteError(w, err)
		return
	}
	j.log.Info("node joined", "node", resp.NodeID, "addr", r.RemoteAddr, "role", string(resp.Role))
	rpc.WriteJSON(w, resp)
}

// roleOf returns the role that a token gives. It always compares both tokens, so that the time it takes reveals
// nothing.
func roleOf(c *state.Cluster, token string) (swarm.NodeRole, bool) {
	worker := secrets.TokensEqual(c.JoinTokens.Worker, token)
	manager := secrets.TokensEqual(c.JoinTokens.Manager, token)
	switch {
	case manager:
		return swarm.NodeRoleManager, true
	case worker:
		return swarm.NodeRoleWorker, true
	}
	return "", false
}

// join adds a node with a valid token. The token is checked again when the node is stored, in case it was rotated
// meanwhile. A request that is repeated, because its answer was lost, adds one node only.
func (j *Joiner) join(
	ctx context.Context, leader string, req rpc.JoinRequest, callerAddr string,
) (rpc.JoinResponse, error) {
	if _, err := secrets.ParseToken(req.Token); err != nil {
		return rpc.JoinResponse{}, rpc.ErrBadToken
	}

	propose := func(ctx context.Context, b state.Batch) (uint64, error) {
		index, err := j.cfg.Proposer.Propose(ctx, b)
		if errors.Is(err, state.ErrTaken) { // by a node that has joined meanwhile
			err = state.ErrSequence
		}
		return index, err
	}
	var resp rpc.JoinResponse
	err := state.Transact(ctx, j.cfg.Store, propose, func(view state.View) (state.Batch, error) {
		ops, granted, err := j.decideJoin(ctx, view, leader, req, callerAddr)
		resp = granted
		return state.Batch{Ops: ops, Time: j.cfg.Clock.Now()}, err
	})
	if _, ok := errors.AsType[*state.ProposalError](err); ok {
		return rpc.JoinResponse{}, rpc.ErrUnavailable.With("add node: %v", err)
	}
	if err != nil {
		return rpc.JoinResponse{}, err
	}
	return resp, nil
}

// decideJoin returns the changes that add the node of a request, and the answer to it.
func (j *Joiner) decideJoin(
	ctx context.Context, view state.View, leader string, req rpc.JoinRequest, callerAddr string,
) (ops []state.Op, resp rpc.JoinResponse, _ error) {
	cluster := view.Cluster()
	if cluster == nil {
		return nil, resp, rpc.ErrUnavailable.With("it is still starting")
	}
	role, ok := roleOf(cluster, req.Token)
	if !ok {
		return nil, resp, rpc.ErrBadToken
	}

	node, err := newNode(req, role, callerAddr)
	if err != nil {
		return nil, resp, err
	}
	before := nodeByRequest(view, node.Request)
	if before != nil {
		node = before
		if before.Issuer != "" || before.Role != role {
			return nil, resp, rpc.ErrBadRequest.With("this join request was used before")
		}
	}

	signed, err := Sign(ctx, cluster, j.cfg.ExternalCA, req.CSR, node.ID, role, j.cfg.Clock.Now())
	if err != nil {
		return nil, resp, err
	}
	lock, err := lockFor(cluster, role)
	if err != nil {
		return nil, resp, err
	}

	ops = []state.Op{{Action: state.Verify, Object: cluster, Expected: cluster.Modified}}
	if before == nil && countAbsent(view, callerAddr) >= maxAbsent {
		return nil, resp, rpc.ErrTooMany.With("%d nodes joined from %s and never came: "+
			"remove them (`meshswarm node rm`), then join again", maxAbsent, callerAddr)
	}
	switch {
	case before == nil:
		node.CertExpiry = signed.Expiry
		ops = append(ops, state.Op{Action: state.Create, Object: node})
	case signed.Expiry.After(before.CertExpiry):
		// As in renew: no certificate may be valid longer than the store says.
		node = before.Clone()
		node.CertExpiry = signed.Expiry
		ops = append(ops, state.Op{Action: state.Update, Object: node, Expected: before.Modified})
	}

	resp = rpc.JoinResponse{
		NodeID:       node.ID,
		SwarmID:      cluster.ID,
		Role:         certRole(role),
		Certificate:  signed.Cert,
		Roots:        signed.Roots,
		Managers:     managersOf(view, leader),
		DataPathPort: cluster.DataPathPort,
		RemoteAddr:   callerAddr,
		Lock:         lock,
	}
	return ops, resp, nil
}

// nodeByRequest returns the node that a join request has added, or nil.
func nodeByRequest(view state.View, request string) *state.Node {
	for _, n := range view.Nodes() {
		if n.Request == request {
			return n
		}
	}
	return nil
}

// countAbsent counts the nodes that joined from an address and never had a session.
func countAbsent(view state.View, callerAddr string) int {
	count := 0
	for _, n := range view.Nodes() {
		if n.Issuer == "" && !n.Answers() && n.Status.Addr == callerAddr {
			count++
		}
	}
	return count
}

// newNode returns the object of a joining node. Its first session makes it ready.
func newNode(req rpc.JoinRequest, role swarm.NodeRole, callerAddr string) (*state.Node, error) {
	facts := Facts{Description: swarm.NodeDescription{Hostname: req.Hostname}, ControlAddr: req.ControlAddr}
	if err := facts.check(); err != nil {
		return nil, rpc.ErrBadRequest.With("%v", err)
	}
	availability := swarm.NodeAvailability(req.Availability)
	switch availability {
	case "":
		availability = swarm.NodeAvailabilityActive
	case swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
	default:
		return nil, rpc.ErrBadRequest.With("availability must be active, pause or drain")
	}
	request := sha256.Sum256(req.CSR)
	n := &state.Node{
		Request: base64.RawStdEncoding.EncodeToString(request[:]),
		ID:      state.NewID(), Spec: swarm.NodeSpec{Role: role, Availability: availability}, Role: role,
		Description: facts.Description, Status: swarm.NodeStatus{State: swarm.NodeStateUnknown, Addr: callerAddr},
	}
	if isManager(role) && req.ControlAddr != "" {
		n.ControlAddr = fillHost(req.ControlAddr, callerAddr)
	}
	return n, nil
}

// Signed is a new certificate, with the CAs' certificates that its node needs.
type Signed struct {
	// Cert and Roots are PEM, as secrets.Identity needs them.
	Cert, Roots []byte
	Expiry      time.Time
}

// ExternalCA requests certificates from servers that have the CA's key, if the managers do not (cfssl.CA).
type ExternalCA interface {
	// Sign returns the certificate for csr, PEM, as the CA sent it: it is not checked yet.
	Sign(
		ctx context.Context, c *state.Cluster, a *secrets.Authority, csr []byte, nodeID string, role secrets.Role,
	) ([]byte, error)
}

// Sign issues a node certificate of the swarm's CA; during a CA rotation, of the next one. If the managers do not have
// the CA's key, the external CA signs; its errors are ErrUnavailable.
func Sign(
	ctx context.Context, c *state.Cluster, external ExternalCA,
	csr []byte, nodeID string, role swarm.NodeRole, now time.Time,
) (Signed, error) {
	authority, roots, err := authorityOf(c)
	if err != nil {
		return Signed{}, fmt.Errorf("sign certificate: %w", err)
	}
	if !authority.HasKey() && external != nil {
		cert, err := external.Sign(ctx, c, authority, csr, nodeID, certRole(role))
		if err != nil {
			return Signed{}, rpc.Unavailable(fmt.Errorf("sign certificate: %w", err))
		}
		cert, expiry, err := authority.CheckCertificate(cert, csr, nodeID, c.ID, certRole(role), now)
		if errors.Is(err, secrets.ErrRequest) {
			return Signed{}, rpc.ErrBadRequest.With("%v", err)
		}
		return Signed{cert, roots, expiry}, err
	}
	validity := c.Spec.CAConfig.NodeCertExpiry
	if validity <= 0 {
		validity = secrets.DefaultValidity
	}
	cert, err := authority.Sign(csr, nodeID, c.ID, certRole(role), validity, now)
	if errors.Is(err, secrets.ErrRequest) {
		return Signed{}, rpc.ErrBadRequest.With("%v", err)
	}
	return Signed{cert, roots, now.Add(validity)}, err
}

// authorityOf returns the CA that signs now, and the certificates of all CAs that nodes must trust.
func authorityOf(c *state.Cluster) (*secrets.Authority, []byte, error) {
	if r := c.Rotation; r != nil {
		next, err := secrets.ParseAuthority(r.Cert, r.Key)
		if err != nil {
			return nil, nil, err
		}
		return next.WithCrossCert(r.Cross), rootsOf(c), nil
	}
	authority, err := secrets.ParseAuthority(c.RootCert, c.RootKey)
	return authority, rootsOf(c), err
}

// rootsOf returns the certificates of the CAs in Cluster.Trusted.
func rootsOf(c *state.Cluster) []byte {
	if c.Rotation == nil {
		return c.RootCert
	}
	return slices.Concat(c.RootCert, c.Rotation.Cert)
}

func certRole(r swarm.NodeRole) secrets.Role {
	if isManager(r) {
		return secrets.RoleManager
	}
	return secrets.RoleWorker
}

// managersOf returns the control addresses of all managers, beginning with first.
func managersOf(view state.View, first string) []string {
	var list []string
	if first != "" {
		list = append(list, first)
	}
	for _, n := range view.Nodes() {
		hasControlPort := isManager(n.Role) && n.ControlAddr != ""
		if hasControlPort && n.ControlAddr != first && n.Answers() {
			list = append(list, n.ControlAddr)
		}
	}
	return list
}
