package apiserver

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// SwarmReader returns a function that reads what `meshswarm status` would get from the server of the leader. It needs
// no socket, and the long lists do not pass through JSON.
func SwarmReader(s *Server) func(context.Context) (health.Swarm, error) {
	self := loopback{s}
	return func(ctx context.Context) (health.Swarm, error) {
		node, err := s.Client()
		if err != nil {
			return health.Swarm{}, err
		}
		return health.Read(ctx, storeLists{s.backend}, api.Client{Node: node, Send: self.RoundTrip}, nil)
	}
}

// Client returns a client of the server for this process. It cannot stream.
func (s *Server) Client() (*client.Client, error) {
	return client.NewClientWithOpts(client.WithHTTPClient(&http.Client{Transport: loopback{s}}))
}

// loopback passes requests from this process straight to a server's handlers. It buffers answers, so it cannot stream.
type loopback struct{ server *Server }

// RoundTrip implements http.RoundTripper.
func (l loopback) RoundTrip(r *http.Request) (*http.Response, error) {
	version, path := splitVersion(r.URL.Path)
	rt, vars := l.server.match(r.Method, path)
	if rt == nil {
		rt = unlisted("unknown", pageNotFound)
	}
	r = r.Clone(r.Context())
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w := &memoryResponse{header: http.Header{}, code: http.StatusOK}
	l.server.serve(w, r, version, rt, vars)
	return &http.Response{StatusCode: w.code, Header: w.header, Body: io.NopCloser(w), Request: r}, nil
}

// memoryResponse implements http.ResponseWriter.
type memoryResponse struct {
	bytes.Buffer
	header http.Header
	code   int
}

func (w *memoryResponse) Header() http.Header  { return w.header }
func (w *memoryResponse) WriteHeader(code int) { w.code = code }

// storeLists implements health.Lists with this manager's store.
type storeLists struct{ backend *control.Backend }

func (l storeLists) NodeList(_ context.Context, o swarm.NodeListOptions) ([]swarm.Node, error) {
	return l.backend.GetNodes(o)
}

func (l storeLists) ServiceList(_ context.Context, o swarm.ServiceListOptions) ([]swarm.Service, error) {
	return l.backend.GetServices(o)
}

func (l storeLists) TaskList(_ context.Context, o swarm.TaskListOptions) ([]swarm.Task, error) {
	return l.backend.GetTasks(o)
}

// testWebhook is Member.TestWebhook of the node's present membership.
func (c Config) testWebhook(ctx context.Context, v state.View, w state.Webhook) error {
	if m, _ := c.Member(); m.TestWebhook != nil {
		return m.TestWebhook(ctx, v, w)
	}
	return errors.New("this node sends no notifications")
}
