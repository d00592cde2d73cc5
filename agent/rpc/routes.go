package rpc

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/secrets"
)

// Paths of the control port. Released versions use them: they never change.
const (
	PathCA          = "/v1/ca"
	PathJoin        = "/v1/join"
	PathReturn      = "/v1/return"
	PathRenew       = "/v1/renew"
	PathSession     = "/v1/session"
	PathContent     = "/v1/content"
	PathVolumeSet   = "/v1/volume-set"
	PathReverse     = "/v1/logs/" // followed by the ID of the reverse stream
	PathAttachable  = "/v1/attachable"
	PathAttach      = "/v1/attach"
	PathDetach      = "/v1/detach"
	PathDisconnect  = "/v1/disconnect"
	PathWithdraw    = "/v1/withdraw"
	PathRemoved     = "/v1/removed"
	PathVolumeNeeds = "/v1/volume-needs"
	PathVolumeGone  = "/v1/volume-gone"
	PathSiteKeys    = "/v1/site-keys"
	PathLease       = "/v1/lease"
	PathQuorum      = "/v1/quorum"
	PathLeader      = "/v1/quorum/leader"
	PathQuorumLeave = "/v1/quorum/leave"
	PathAPI         = "/v1/api/" // followed by the path of the Engine API
)

// Route is a row of the table of routes.
type Route struct {
	Method  string // empty: any
	Path    string // as in a pattern of http.ServeMux
	Access  Access // what its callers need
	Purpose string // what it is for, and why these callers may use it
}

// Pattern is the route as a pattern of http.ServeMux.
func (r Route) Pattern() string {
	if r.Method == "" {
		return r.Path
	}
	return r.Method + " " + r.Path
}

// routes are all routes of the control port, by who serves them. Server.Handle takes the access from here. Raft's
// streams are no routes: they have a protocol of their own (ProtoRaft), and need AccessRaft.
//
// agent/manager/access_test.go has the paths and their access a second time on purpose, so that a slip here fails a
// test. It calls every route as each kind of caller.
var routes = []Route{
	// Server, on every manager.
	{"GET", PathCA, AccessAnyone, "the CA's certificate, which a joining node checks against its token"},

	// dispatch.Joiner, on the leader.
	{"POST", PathJoin, AccessAnyone, "a new member's certificate: the token decides"},
	{"POST", PathReturn, AccessAnyone, "a new certificate for one that has expired: a signature by its key decides"},
	{"POST", PathRenew, AccessMember, "a new certificate for the caller, with the role that the store has"},

	// dispatch.Dispatcher, on the leader.
	{"POST", PathSession, AccessMember, "the caller's session: its own assignments and statuses"},
	{"POST", PathContent, AccessMember, "secrets, configs and cluster volumes of the caller's tasks while they run"},
	{"POST", PathVolumeSet, AccessMember, "what the caller has done for a volume set in which it has a part"},
	{"POST", PathReverse + "{id}", AccessMember, "what a manager has requested from this very node"},

	// manager.Cluster, on the leader.
	{"POST", PathAttachable, AccessMember, "the networks for docker run --network, which works on every node"},
	{"POST", PathAttach, AccessMember, "a task for a container on the caller itself, in such networks"},
	{"POST", PathDetach, AccessMember, "the end of a task that the caller has attached"},
	{"POST", PathDisconnect, AccessMember, "takes one network away from such a task"},
	{"POST", PathWithdraw, AccessMember, "the removal of the caller itself, as long as it has never taken part"},
	{"POST", PathRemoved, AccessMember, "which nodes were removed: the caller stops containers that they left"},
	{"POST", PathVolumeNeeds, AccessMember, "which of the caller's volumes a prune keeps, and tasks wait for"},
	{"POST", PathVolumeGone, AccessMember, "a user has removed a volume of the caller: it leaves the swarm's backup"},
	{"POST", PathLease, AccessMember, "the leases of volume sets that the caller holds, or is to take over"},
	{"POST", PathLeader, AccessManager, "who leads: before a manager continues alone or gives up a damaged store"},
	{"POST", PathQuorumLeave, AccessManager, "the caller leaves raft"},

	// cert.Leader, on the leader.
	{"POST", PathSiteKeys, AccessMember, "the challenges of sites; their keys only if the store makes it a holder"},

	// manager.Cluster, on every manager. One that has just started must accept the others before it has a list of them.
	{"POST", PathQuorum, AccessRaft, "the caller joins raft, or has moved to another address"},
	{"", PathAPI, AccessManager, "calls of the Docker API that another manager forwards"},
}

// routeOf returns the row of a path. A path without one is a mistake in the program.
func routeOf(path string) Route {
	i := slices.IndexFunc(routes, func(r Route) bool { return r.Path == path })
	if i < 0 {
		panic(fmt.Sprintf("rpc: %s is not in the table of routes", path))
	}
	return routes[i]
}

// Routes lists the routes that were registered.
func (s *Server) Routes() []Route { return slices.Clone(s.routes) }

const (
	// bodyTimeout is how long the body of a plain request may take.
	bodyTimeout = 15 * time.Second
	// maxAnonymousBody limits requests of callers without a certificate: a join request has 1 KiB.
	maxAnonymousBody = 64 << 10
)

// Handle registers the handler of a path in the table of routes. The body of a request is limited to 1 MiB, 64 KiB
// where anyone may call, and to 15 s; a few requests of each caller are worked on at once. HandleStream has no such
// limits. Call it before Run.
func (s *Server) Handle(path string, h http.Handler) { s.handle(routeOf(path), h) }

// HandleStream is Handle for routes whose bodies are streams: the handler limits them.
func (s *Server) HandleStream(path string, h http.Handler) { s.handleStream(routeOf(path), h) }

func (s *Server) handle(route Route, h http.Handler) {
	limit := int64(maxBody)
	if route.Access == AccessAnyone {
		limit = maxAnonymousBody
	}
	s.handleStream(route, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller := sourceOf(r.RemoteAddr)
		if peer, ok := PeerFrom(r.Context()); ok {
			caller = peer.NodeID
		}
		release, err := s.callers.acquire(r.Context(), caller)
		if err != nil {
			if r.Context().Err() == nil { // else the caller has given up, as it does when another manager has answered
				s.metrics.refused.WithLabelValues("rate").Inc()
				s.logLimiter.Warn(caller, "request refused: too many at once", "addr", r.RemoteAddr)
			}
			WriteError(w, err)
			return
		}
		defer release()
		deadline := time.Now().Add(bodyTimeout)
		err = http.NewResponseController(w).SetReadDeadline(deadline)
		if err != nil && !errors.Is(err, http.ErrNotSupported) {
			WriteError(w, err)
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, limit)
		h.ServeHTTP(w, r)
	}))
}

func (s *Server) handleStream(route Route, h http.Handler) {
	s.routes = append(s.routes, route)
	s.mux.HandleFunc(route.Pattern(), func(w http.ResponseWriter, r *http.Request) {
		if !s.conns.beginHandler() {
			WriteError(w, ErrUnavailable.With("it is stopping"))
			return
		}
		defer s.conns.handlers.Done()
		peer, err := s.authenticate(r, route.Access)
		if err != nil {
			s.metrics.refused.WithLabelValues("access").Inc()
			s.logRefusal(peer, route.Access, r.RemoteAddr, err)
			WriteError(w, err)
			return
		}
		if err := s.checkLevel(r); err != nil { // not logged: FindOldLeader provokes it
			WriteError(w, err)
			return
		}
		if peer != (secrets.Peer{}) {
			r = r.WithContext(WithPeer(r.Context(), peer))
		}
		h.ServeHTTP(w, r)
	})
}
