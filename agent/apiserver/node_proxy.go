package apiserver

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/state"
)

// lingerTime is how long a client may go on uploading after its import has been answered.
const lingerTime = 10 * time.Second

// linger lets an import be answered while its client still uploads. The caller calls done after the answer. If the
// connection were closed at once, the client would see a broken pipe instead of the error.
func linger(w http.ResponseWriter, r *http.Request) (done func()) {
	w.Header().Set("Connection", "close") // or the server would wait for more of the body before it answers
	return func() {
		c := http.NewResponseController(w)
		if c.Flush() == nil && c.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
			_, _ = io.Copy(io.Discard, r.Body)
		}
	}
}

// meshRoute returns the route of a request at this node's port in the mesh, or nil if it is not about the node itself.
func (s *Server) meshRoute(r *http.Request) *api.Route {
	for route := range s.nodeHandlers {
		if route.Method == r.Method && route.MeshPath() == r.URL.Path {
			return route
		}
	}
	return nil
}

// serveArchive answers api.RouteNodeExport and api.RouteNodeImport.
func (s *Server) serveArchive(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	if m, _ := s.cfg.Member(); m.VolumeArchive != nil {
		return m.VolumeArchive(ctx, w, r)
	}
	return apierr.Unavailable("this node is in no swarm")
}

// serveCheck answers api.RouteNodeCheck.
func (s *Server) serveCheck(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	var check state.NodeCheck
	if err := jsonbody.Decode(r.Body, api.MaxCheck, &check); err != nil {
		return apierr.Invalid("the check: %w", err)
	}
	m, _ := s.cfg.Member()
	if m.Check == nil {
		return apierr.Unavailable("this node is in no swarm")
	}
	found, err := m.Check(ctx, check)
	if err != nil {
		return err
	}
	found.Socket = s.cfg.Socket
	return httputils.WriteJSON(w, http.StatusOK, found)
}

// serveDoctor answers api.RouteNodeDoctor.
func (s *Server) serveDoctor(ctx context.Context, w http.ResponseWriter, _ *http.Request) error {
	if s.cfg.Doctor == nil {
		return apierr.Unavailable("this node was not started by `meshswarm up`, and cannot check its machine")
	}
	found, err := s.cfg.Doctor(ctx)
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, found)
}

// onNode returns a handler that passes a request to the node {id}. The ID "self" needs no manager and no swarm.
func (s *Server) onNode(route *api.Route) httputils.APIFunc {
	serveHere := s.nodeHandlers[route]
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if vars["id"] == "self" {
			return serveHere(ctx, w, r)
		}
		c, v, err := s.backend.View()
		if st := s.cfg.Node.Status(); err != nil && (vars["id"] == st.Hostname || vars["id"] == st.NodeID) {
			return serveHere(ctx, w, r) // a worker knows only itself
		}
		if err != nil {
			return err
		}
		m, _ := s.cfg.Member()
		needed := route.Needs
		switch n, err := control.FindWorkingNode(v, vars["id"]); {
		case err != nil:
			return err
		case n.ID == s.cfg.Node.Status().NodeID:
			return serveHere(ctx, w, r)
		case n.Status.State == swarm.NodeStateDown || m.Dialer == nil:
			return apierr.Unavailable("node %s is down: %s", n.Name(), route.IfDown)
		case needed != nil && !needed.At(state.ProgramOf(n.Description).Level):
			return apierr.NotSupported("%s needs %s on node %s: run `meshswarm upgrade`", needed, needed.Release(),
				n.Name())
		default:
			return proxyToNode(w, r, m.Dialer, c.Store(), n, route.MeshPath())
		}
	}
}
