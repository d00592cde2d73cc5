package apiserver

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// downPatience is how long a request to another node goes on after that node has been declared down. A starved node is
// back by then, and its streams continue. It is a variable, so that tests need not wait.
var downPatience = 20 * time.Second

// proxyToNode passes a request to another node. It gives up if the node is lost meanwhile: the node's connections end
// with its process, and no kernel resets them.
func proxyToNode(
	w http.ResponseWriter, r *http.Request, d Dialer, store *state.Store, n *state.Node, path string,
) (failed error) {
	if n == nil {
		return apierr.NotFound("the task's node is gone")
	}

	ctx, giveUp := context.WithCancel(r.Context())
	defer giveUp()
	if !isDown(n) { // without a leader, a node that has returned still counts as down
		go func() {
			defer giveUp()
			awaitLoss(ctx, store, n.ID, downPatience)
		}()
	}

	p := &httputil.ReverseProxy{
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.URL = &url.URL{Scheme: "http", Host: meshport.Host, Path: path, RawQuery: pr.In.URL.RawQuery}
			pr.Out.Host = meshport.Host
			endAtLength(pr.Out)
		},
		Transport: meshport.Client{Dial: d.DialNode}.To(ctx, n.ID), FlushInterval: -1, ModifyResponse: ownHeaders,
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0), // the client sees a stream that breaks off
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			if isDown(store.View().Node(n.ID)) {
				err = reason.Errorf("it is down; see `meshswarm status`")
			}
			failed = apierr.Unavailable("%w", reason.Errorf("node %s does not answer: %w", n.Description.Hostname, err))
		},
	}
	w.Header()[reason.Header] = nil // only the other node can say whether it marks its errors
	p.ServeHTTP(w, r.WithContext(ctx))
	return failed
}

// isDown reports whether the leader has given up a node. Nil is a node that has been removed.
func isDown(n *state.Node) bool { return n == nil || n.Status.State == swarm.NodeStateDown }

// awaitLoss returns when a node has been down for the time patience without a break, or when ctx ends.
func awaitLoss(ctx context.Context, store *state.Store, nodeID string, patience time.Duration) {
	down := func(v state.View) bool { return isDown(v.Node(nodeID)) }
	back := func(v state.View) bool { return !down(v) }

	for state.WaitUntil(ctx, store, down) == nil {
		waiting, stop := context.WithTimeout(ctx, patience)
		err := state.WaitUntil(waiting, store, back)
		stop()
		if err != nil {
			return
		}
	}
}
