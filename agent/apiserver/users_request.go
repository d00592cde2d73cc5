package apiserver

import (
	"context"
	"net/http"
	"strconv"
	"sync"

	"github.com/docker/docker/api/server/httpstatus"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/state/reason"
)

// serveUser serves a request at the port for users. TLS has verified that the authority signed the certificate.
func (p *usersServer) serveUser(w http.ResponseWriter, r *http.Request) {
	if err := p.admit(w, r); err != nil {
		w.Header().Set("Api-Version", MaxVersion)
		_ = writeFailure(w, httpstatus.FromError(err), reason.FromError(err))
	}
}

// admit serves a request, or returns why it is refused.
func (p *usersServer) admit(w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("Connection", "close") // removed below, once a loss of access would close the connection
	if r.Header.Get("Origin") != "" {
		return apierr.Forbidden("requests of web pages are not answered")
	}
	_, path := splitVersion(r.URL.Path)
	rt, vars := p.match(r.Method, path)
	if rt == nil {
		rt = p.fallback(r.Method, path)
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	fingerprint := access.Fingerprint(r.TLS.PeerCertificates[0].Raw)
	conn := listen.ConnOf(r)
	conns, end, ok := p.conns.begin(fingerprint, conn)
	if !ok {
		return apierr.Unavailable("one user may have %d requests open at a manager", maxUserRequests)
	}
	defer end()
	if err := p.leader.confirm(ctx); err != nil {
		return err
	}
	user := p.holder(fingerprint)
	switch {
	case user == nil:
	case rt.Path == api.RouteRemoveUser.Path && user.Name == vars["name"]: // admins who remove themselves get an answer
		ctx = context.WithoutCancel(ctx)
	default:
		p.conns.expose(conns, conn, cancel)
		user = p.holder(fingerprint) // a removal is either seen now, or closes the connection
		w.Header().Del("Connection")
	}
	if user == nil {
		return apierr.Forbidden("the access of %s has been removed or has expired: ask an admin for a new file, or "+
			"to renew it", commonName(r.TLS))
	}
	rights := access.RightsOf(user)
	r = r.WithContext(context.WithValue(ctx, userKey{}, rights))
	switch {
	case rights.Role == api.RoleDeployer && rights.Scope != nil:
		return p.serveDeployer(w, r, rights, conns.answers)
	case rights.Role != access.Admin:
		return p.serveViewer(w, r, rights, rt.Path, vars["path"], conns.answers)
	case rt.SocketOnly:
		return apierr.Forbidden("this is about one node, and works only at its socket: use --host ssh://user@machine")
	}
	p.serveSocket(w, r)
	return nil
}

// confirm waits until this manager's store has every change that any manager has acknowledged, so that a removed user
// is never served. It fails on a manager that is cut off from the leader.
func (f *forwarder) confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, api.RouteIndex.Method, api.RouteIndex.Path, http.NoBody)
	if err != nil {
		return err
	}
	answer := &indexAnswer{}
	err = f.viaLeader(f.index)(ctx, answer, req, nil)
	c, manager := f.node.Cluster()
	answered := err == nil && answer.Code == http.StatusNoContent
	if !answered || !manager || c.Store().Index() < answer.index {
		return apierr.Unavailable("manager %s reaches no leader, so it cannot tell who has access: try another "+
			"manager, or its socket", f.node.Status().Hostname)
	}
	return nil
}

// indexAnswer is the response to a forwarded request for api.RouteIndex.
type indexAnswer struct {
	listen.Buffer
	// index is that of the leader's store; 0 if this manager leads.
	index uint64
}

// noteIndex tells an indexAnswer which index the leader has reported.
func noteIndex(w http.ResponseWriter, header string) {
	if answer, ok := w.(*indexAnswer); ok {
		answer.index, _ = strconv.ParseUint(header, 10, 64)
	}
}

// Limits for one user at one manager.
const (
	// maxUserRequests keeps a user's streams from using up the port's connections.
	maxUserRequests = 128
	// maxViewerAnswers limits the answers that are held in memory to be reduced. Further requests wait.
	maxViewerAnswers = 4
)

// connsByUser knows whose connections are open, so that they can end with the access. The zero value is ready.
type connsByUser struct {
	mu    sync.Mutex
	users map[string]*userConns // by fingerprint
}

// userConns are the connections of one user.
type userConns struct {
	// answers is a semaphore that limits the user's answers in memory.
	answers chan struct{}

	// The fields below are guarded by connsByUser.mu. conns maps each connection to the function that cancels its
	// latest request. While that is nil, the connection is spared: it stays open even if the user's access ends.
	conns    map[*listen.Conn]context.CancelFunc
	requests int
}

// begin records a request on a connection, and returns the function that records its end; false at the limit. The
// connection is spared until expose is called.
func (c *connsByUser) begin(fingerprint string, conn *listen.Conn) (p *userConns, end func(), ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users == nil {
		c.users = map[string]*userConns{}
	}
	p = c.users[fingerprint]
	if p == nil {
		p = &userConns{answers: make(chan struct{}, maxViewerAnswers), conns: map[*listen.Conn]context.CancelFunc{}}
		c.users[fingerprint] = p
	}
	if p.requests >= maxUserRequests {
		return nil, nil, false
	}
	p.requests++
	p.conns[conn] = nil
	return p, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		p.requests--
	}, true
}

// expose stops sparing a connection: when the user's access ends, cancel is called and the connection is closed.
func (c *connsByUser) expose(p *userConns, conn *listen.Conn, cancel context.CancelFunc) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.conns[conn] = cancel
}

// closeUnless ends the requests and connections of all users who are not allowed, and forgets closed connections.
func (c *connsByUser) closeUnless(allowed func(fingerprint string) bool) {
	for _, fingerprint := range c.fingerprints() {
		for conn, cancel := range c.take(fingerprint, !allowed(fingerprint)) {
			cancel()
			_ = conn.Close()
		}
	}
}

func (c *connsByUser) fingerprints() (all []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for fingerprint := range c.users {
		all = append(all, fingerprint)
	}
	return all
}

// take forgets the closed connections of a user. With all, it also forgets those that are not spared, and returns
// them.
func (c *connsByUser) take(fingerprint string, all bool) map[*listen.Conn]context.CancelFunc {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, taken := c.users[fingerprint], map[*listen.Conn]context.CancelFunc{}
	for conn, cancel := range p.conns {
		if all && cancel != nil {
			taken[conn] = cancel
		} else if !conn.IsClosed() {
			continue
		}
		delete(p.conns, conn)
	}
	if len(p.conns) == 0 && p.requests == 0 {
		delete(c.users, fingerprint)
	}
	return taken
}
