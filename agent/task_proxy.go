package agent

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/stats"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// dialNodeTimeout limits the dial of another node's task proxy.
const dialNodeTimeout = 10 * time.Second

// probeNodeEvery is how soon a manager that waits for a node's log or a command's output notices that the node has
// restarted. Its connections end with its process, and no kernel resets them.
const probeNodeEvery = 5 * time.Second

// serveTaskProxy gives the swarm's managers access to this node and the containers of its tasks, until ctx ends.
func serveTaskProxy(ctx context.Context, plane *dataplane.Plane, sampler, api http.Handler) error {
	proxy := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == stats.ReportPath {
			sampler.ServeHTTP(w, r)
		} else {
			api.ServeHTTP(w, r)
		}
	}
	return meshport.Serve(ctx, meshport.TaskProxy, meshport.Listener(plane.Stack, meshport.TaskProxy),
		managersOnly(plane.Assignments, http.HandlerFunc(proxy)), nil)
}

// managersOnly rejects callers that are not managers. The mesh has authenticated their addresses.
func managersOnly(as *dataplane.Assignments, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if from, ok := meshport.Caller(r); ok && as.IsManager(from) {
			next.ServeHTTP(w, r)
			return
		}
		http.Error(w, `{"message":"only managers reach the containers of other nodes"}`, http.StatusForbidden)
	})
}

// meshDialer connects the API to other nodes, and to this node's tasks (api.Dialer).
type meshDialer struct {
	self      string // this node's ID
	sandboxes string // their directory
	plane     *dataplane.Plane
	executor  *executor.Executor
}

// DialNode implements api.Dialer.
func (d meshDialer) DialNode(ctx context.Context, nodeID string) (net.Conn, error) {
	n, ok := d.plane.Assignments.Get().Nodes[nodeID]
	if !ok || !n.Mesh.Addr.IsValid() {
		return nil, fmt.Errorf("node %s is not in the mesh", nodeID)
	}
	ctx, cancel := context.WithTimeout(ctx, dialNodeTimeout)
	defer cancel()
	conn, err := d.plane.Stack.DialPeer(ctx, netip.AddrPortFrom(n.Mesh.Addr, meshport.TaskProxy))
	if err != nil {
		return nil, err
	}
	conn.(interface{ ProbeEvery(time.Duration) }).ProbeEvery(probeNodeEvery)
	return conn, nil
}

// TaskContainer implements api.Dialer.
func (d meshDialer) TaskContainer(ctx context.Context, taskID string) (string, error) {
	if _, err := d.ownTask(taskID); err != nil {
		return "", err
	}
	return d.executor.Container(ctx, taskID)
}

// DialTask implements api.Dialer.
func (d meshDialer) DialTask(ctx context.Context, taskID string, port uint16) (net.Conn, error) {
	t, err := d.ownTask(taskID)
	if err != nil {
		return nil, err
	}
	if own := state.OwnNetworkOf(&t.Spec); own != "" {
		return nil, fmt.Errorf("task %s is in the network %q of its node, where nothing of the swarm leads: "+
			"publish the port with mode=host", t.Task.Name(), own)
	}
	return sandbox.Connect(ctx, filepath.Join(d.sandboxes, taskID), port)
}

// UseTask implements api.Dialer.
func (d meshDialer) UseTask(taskID string) (done func()) { return d.plane.Assignments.UseTask(taskID) }

func (d meshDialer) ownTask(taskID string) (state.AssignedTask, error) {
	t, ok := d.plane.Assignments.Get().Tasks[taskID]
	if !ok {
		return t, fmt.Errorf("task %s is not on this node: %w", taskID, fs.ErrNotExist)
	}
	return t, nil
}
