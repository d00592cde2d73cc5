package api

import (
	"context"
	"net/http"
	"strconv"

	"github.com/docker/docker/api/server/httpstatus"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types"

	"github.com/meshswarm/meshswarm/agent/access"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// notForPeople are the routes about one node's membership. A person does not choose which manager answers.
var notForPeople = set(ownapi.PathDown, "/swarm/init", "/swarm/join", "/swarm/leave", "/swarm/unlock")

// servePerson serves a request at the port for people. TLS has verified that the authority signed the certificate.
func (p *peopleServer) servePerson(w http.ResponseWriter, r *http.Request) {
	if err := p.admit(w, r); err != nil {
		w.Header().Set("Api-Version", MaxVersion)
		_ = httputils.WriteJSON(w, httpstatus.FromError(err), &types.ErrorResponse{Message: err.Error()})
	}
}

// admit serves a request, or returns why it is refused.
func (p *peopleServer) admit(w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("Connection", "close") // unless it is known to end with the access
	if r.Header.Get("Origin") != "" {
		return forbidden("requests of web pages are not answered")
	}
	_, path := splitVersion(r.URL.Path)
	rt, vars := p.match(r.Method, path)
	if rt == nil {
		rt = p.fallback(path)
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	fingerprint, conn := access.Fingerprint(r.TLS.PeerCertificates[0].Raw), ctx.Value(limitedConnKey{}).(*limitedConn)
	conns, end, ok := p.conns.begin(fingerprint, conn)
	if !ok {
		return unavailable("one person may have %d requests open at a manager", maxPersonRequests)
	}
	defer end()
	if err := p.confirm(ctx); err != nil {
		return err
	}
	person := p.holder(fingerprint)
	switch {
	case person == nil:
	case rt.path == ownapi.PathPerson && person.Name == vars["name"]: // admins who remove themselves get their answer
		ctx = context.WithoutCancel(ctx)
	default:
		p.conns.expose(conns, conn, cancel)
		person = p.holder(fingerprint) // a removal is either seen now, or closes the connection
		w.Header().Del("Connection")
	}
	if person == nil {
		return forbidden("the access of %s has been removed or has expired: ask an admin for a new file",
			commonName(r.TLS))
	}
	rights := access.RightsOf(person)
	r = r.WithContext(context.WithValue(ctx, personKey{}, rights))
	switch {
	case rights.Role != access.Admin:
		return p.serveViewer(w, r, rights, rt.path, vars["path"], conns.answers)
	case notForPeople[rt.path]:
		return forbidden("this is about one node, and works only at its socket: use --host ssh://user@machine")
	}
	p.serveSocket(w, r)
	return nil
}

// confirm returns when this manager's store has all that any manager has acknowledged, so that nobody is served after
// a removal. A manager that is cut off from the leader serves nobody.
func (s *Server) confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, ownapi.PathIndex, http.NoBody)
	if err != nil {
		return err
	}
	answer := &indexAnswer{bufferedResponse: bufferedResponse{header: http.Header{}}}
	err = s.viaLeader(s.index)(ctx, answer, req, nil)
	c, manager := s.cfg.Node.Cluster()
	if err != nil || answer.code != http.StatusNoContent || !manager || c.Store().Index() < answer.index {
		return unavailable("manager %s reaches no leader, so it cannot tell who has access: try another manager, "+
			"or its socket", s.cfg.Node.Status().Hostname)
	}
	return nil
}

// indexAnswer is the response to a forwarded request for ownapi.PathIndex.
type indexAnswer struct {
	bufferedResponse
	// index is that of the leader's store; 0 if this manager leads.
	index uint64
}

// noteIndex tells an indexAnswer which index the leader has reported.
func noteIndex(w http.ResponseWriter, header string) {
	if answer, ok := w.(*indexAnswer); ok {
		answer.index, _ = strconv.ParseUint(header, 10, 64)
	}
}
