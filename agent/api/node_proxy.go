package api

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// nodeHandler answers a request about this node itself.
type nodeHandler func(ctx context.Context, w http.ResponseWriter, r *http.Request) error

// nodeHandler returns the handler of a path below /meshswarm/nodes/{id}, nil if there is none. A node serves the same
// paths to managers, beside the task proxy.
func (s *Server) nodeHandler(path string) nodeHandler {
	switch path {
	case pathOwnLog:
		return s.serveLog
	case pathAudit:
		return s.serveAudit
	case pathProgram:
		return s.serveProgram
	case pathUpgrade:
		return s.serveUpgrade
	}
	return nil
}

// onNode has the node {id} answer a path. "self" needs no manager and no swarm. ifDown is advice for a node that is
// down, and ifOld says what the program of 0.1 cannot do.
func (s *Server) onNode(path, ifDown, ifOld string) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if vars["id"] == "self" {
			return s.nodeHandler(path)(ctx, w, r)
		}
		_, v, err := s.backend.view()
		if st := s.cfg.Node.Status(); err != nil && (vars["id"] == st.Hostname || vars["id"] == st.NodeID) {
			return s.nodeHandler(path)(ctx, w, r) // a worker knows only itself
		}
		if err != nil {
			return err
		}
		switch n, err := findNode(v, vars["id"]); {
		case err != nil:
			return err
		case n.ID == s.cfg.Node.Status().NodeID:
			return s.nodeHandler(path)(ctx, w, r)
		case n.Status.State == swarm.NodeStateDown || s.cfg.Dialer == nil:
			return unavailable("node %s is down: %s", n.Name(), ifDown)
		case state.ProgramOf(n.Description).Version == "":
			return notSupported("the node's program is too old to %s", ifOld)
		default:
			return s.proxyToNode(w, r, n, path)
		}
	}
}

// nodeRoutes calls add for each route below /meshswarm/nodes/{id}.
func (s *Server) nodeRoutes(add func(method, path string, p servedBy, h httputils.APIFunc)) {
	const ifDown, ifOld = "upgrade it when it is back", "be upgraded while it runs"
	add(http.MethodGet, pathNode+pathOwnLog, byNode,
		s.onNode(pathOwnLog, `its log is the file "log" in its data folder`, "send its log"))
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodDelete} {
		add(method, pathNode+pathProgram, byNode, s.onNode(pathProgram, ifDown, ifOld))
	}
	add(http.MethodPost, pathNode+pathUpgrade, byNode, s.onNode(pathUpgrade, ifDown, ifOld))
}

const pathNode = "/meshswarm/nodes/{id}"
