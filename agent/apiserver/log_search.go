package apiserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/manager/logsearch"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/state"
)

// searchAnswerTime is how long another node may take to accept a search.
const searchAnswerTime = 10 * time.Second

// searchLogs answers api.RouteLogs and api.RouteStackLogs on any manager, even without a leader.
func (s *Server) searchLogs(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	q, err := logs.ParseQuery(vars["name"], r.URL.Query())
	if err != nil {
		return apierr.Invalid("%w", err)
	}
	c, _, err := s.backend.View()
	if err != nil {
		return err
	}
	search := logsearch.Search{Query: q, View: c.Store().View, Confirm: s.leader.confirm, Ask: s.askForLogs}
	return streamLogs(w, func(out *logs.Writer) error { return search.Run(ctx, out) })
}

// serveNodeLogs answers api.RouteNodeLogs.
func (s *Server) serveNodeLogs(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	q, err := logs.ParseQuery(r.URL.Query().Get("stack"), r.URL.Query())
	if err != nil {
		return apierr.Invalid("%w", err)
	}
	if r.URL.Query().Has("stack-id") {
		q.StackID = new(r.URL.Query().Get("stack-id"))
	}
	return streamLogs(w, func(out *logs.Writer) error { return s.searchOwnLogs(ctx, q, out) })
}

func (s *Server) searchOwnLogs(ctx context.Context, q logs.Query, out *logs.Writer) error {
	m, _ := s.cfg.Member()
	if m.Logs == nil {
		return apierr.Unavailable("this node is in no swarm")
	}
	return m.Logs(ctx, q, out)
}

// streamLogs answers with a stream. The header is sent at once, because a search can be silent for long.
func streamLogs(w http.ResponseWriter, write func(*logs.Writer) error) error {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(http.StatusOK)
	flush := http.NewResponseController(w).Flush
	_ = flush() // the first line fails, too
	out := logs.NewWriter(w, flush)
	defer out.Flush()
	return write(out)
}

// askForLogs is logsearch.Search.Ask.
func (s *Server) askForLogs(ctx context.Context, n *state.Node, q logs.Query) (io.ReadCloser, error) {
	if n.ID == s.cfg.Node.Status().NodeID {
		return s.askSelfForLogs(ctx, q), nil
	}
	query := q.Values()
	query.Set("stack", q.Stack)
	if q.StackID != nil {
		query.Set("stack-id", *q.StackID)
	}
	return s.getFromNode(ctx, n, api.RouteNodeLogs, query)
}

// getFromNode returns the body of another node's answer to a route of its port in the mesh.
func (s *Server) getFromNode(
	ctx context.Context, n *state.Node, route *api.Route, query url.Values,
) (io.ReadCloser, error) {
	m, _ := s.cfg.Member()
	if m.Dialer == nil {
		return nil, apierr.Unavailable("this node is in no swarm")
	}

	client := meshport.Client{Dial: m.Dialer.DialNode, AnswerTime: searchAnswerTime}
	body, err := client.Ask(ctx, n.ID, route.Method, route.MeshPath()+"?"+query.Encode(), nil)
	if status, ok := errors.AsType[meshport.StatusError](err); ok {
		return nil, fmt.Errorf("node %s answers %w", n.Name(), status)
	}
	return body, err
}

// askSelfForLogs searches in a goroutine, which ends when ctx does or the result is closed.
func (s *Server) askSelfForLogs(ctx context.Context, q logs.Query) io.ReadCloser {
	r, w := io.Pipe()
	s.active.Go(func() {
		out := logs.NewWriter(w, nil)
		err := s.searchOwnLogs(ctx, q, out)
		_ = out.Flush() // it fails only if nobody reads
		w.CloseWithError(err)
	})
	return r
}
