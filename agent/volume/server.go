package volume

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	headerTimeout = 10 * time.Second
	// maxQuestion limits a lease.Question and its answer: that is thousands of sets.
	maxQuestion = 256 << 10
)

// serve answers other nodes until ctx ends. The mesh has authenticated their addresses.
func (n *Node) serve(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /lease", n.serveLease)
	mux.HandleFunc("/sets/{set}/{action}", n.serveSnapshots)
	mux.HandleFunc("POST /moves/{set}/{change}", n.serveMove)
	return meshport.Serve(ctx, meshport.Volumes, n.cfg.Listen, mux, nil)
}

// caller returns the node that has sent a request; it has no ID if it is unknown.
func (n *Node) caller(r *http.Request) state.AssignedNode {
	a, _ := n.assignments()
	if from, ok := meshport.Caller(r); ok {
		for _, node := range a.Nodes {
			if node.Mesh.Addr == from {
				return node
			}
		}
	}
	return state.AssignedNode{}
}

// keepsFor reports whether this node is a keeper of a set for a holder at an epoch, and no failover is under way.
func (n *Node) keepsFor(id, holder string, epoch uint64) bool {
	a, _ := n.assignments()
	s := a.VolumeSets[id]
	return slices.Contains(s.Keepers, n.cfg.NodeID) && s.Renewable(holder, epoch)
}

// serveLease is a keeper's end of the leases.
func (n *Node) serveLease(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(headerTimeout))
	var q lease.Question
	if err := jsonbody.Decode(r.Body, maxQuestion, &q); err != nil {
		reason.HTTPError(w, reason.FromError(err), http.StatusBadRequest)
		return
	}
	from := n.caller(r).ID
	n.hearQuestion(from, q)
	_ = json.NewEncoder(w).Encode(n.promises.Give(q, func(id string, epoch uint64) bool {
		return n.keepsFor(id, from, epoch)
	}))
}

// askKeeper returns the function with which the holder asks a keeper for promises.
func (n *Node) askKeeper(nodeID string) Ask {
	return func(ctx context.Context, q lease.Question) (a lease.Answer, err error) {
		addr, err := n.addrOf(nodeID)
		if err != nil {
			return a, err
		}
		body, _ := json.Marshal(n.withStop(q)) // these types cannot fail
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr.String()+"/lease",
			bytes.NewReader(body))
		if err != nil {
			return a, err
		}
		answer, err := n.client.Do(r)
		if err != nil {
			return a, err
		}
		defer answer.Body.Close()
		err = jsonbody.Decode(answer.Body, maxQuestion, &a)
		return a, err
	}
}

// find returns the set that a request names, and how it is assigned; nil if the node has no part in it.
func (n *Node) find(r *http.Request) (*set, state.VolumeSet) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v, ok := n.assigned.VolumeSets[r.PathValue("set")]
	if !ok {
		return nil, v
	}
	return n.sets[v.ID], v
}

// serveSnapshots lets the holder of a set add snapshots and WAL on its keepers. The holder, the keepers, managers and
// the target of a change may read them. A retired node may only list them.
func (n *Node) serveSnapshots(w http.ResponseWriter, r *http.Request) {
	s, v := n.find(r)
	from := n.caller(r)
	action := r.PathValue("action")
	switch {
	case s == nil || from.ID == "":
	case action == "push" || action == snapshot.ActionPushWAL:
		if !n.keepsFor(v.ID, from.ID, v.Epoch) {
			break
		}
		if v.Policy.Failover > 0 {
			n.hear(v.ID, state.HolderStop{})
		}
		s.repository().Serve(w, r, func(h snapshot.Header) error {
			if !n.keepsFor(v.ID, from.ID, h.Epoch) {
				return fmt.Errorf("this node keeps no copies for node %s at epoch %d", from.Hostname, h.Epoch)
			}
			return nil
		})
		if action == "push" {
			s.noteStored()
		}
		return
	case mayRead(&v, from), slices.Contains(v.Retired, from.ID) && action == "snapshots":
		s.repository().Serve(w, r, nil)
		return
	}
	reason.HTTPError(w, reason.Public("this node keeps no such snapshots for the caller"), http.StatusForbidden)
}

// mayRead reports whether a node may read the snapshots of a set.
func mayRead(v *state.VolumeSet, node state.AssignedNode) bool {
	isManager := node.ControlAddr != ""
	isTarget := v.Change != nil && v.Change.To == node.ID
	return isManager || isTarget || holdsOrKeeps(v, node.ID)
}

// serveMove gives the connection of a move's holder to the job that receives the volumes.
func (n *Node) serveMove(w http.ResponseWriter, r *http.Request) {
	s, v := n.find(r)
	c := v.Change
	if s == nil || !n.expectsMove(c, r) {
		reason.HTTPError(w, reason.Public("this node is not the target of such a move"), http.StatusForbidden)
		return
	}
	if s.receiving.Load() != c.ID {
		reason.HTTPError(w, reason.FromError(errPreparing), http.StatusServiceUnavailable)
		return
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	_ = conn.SetDeadline(time.Time{})
	if _, err := io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n\r\n"); err == nil {
		select {
		case s.conns <- moveConn{bufferedConn{conn, buffered.Reader}, c.ID}:
			return
		case <-r.Context().Done():
		case <-time.After(headerTimeout):
		}
	}
	_ = conn.Close()
}

// expectsMove reports whether c is the move that a request names, from its caller to this node.
func (n *Node) expectsMove(c *state.HolderChange, r *http.Request) bool {
	if c == nil || c.ID != r.PathValue("change") || c.Kind != state.ChangeMove {
		return false
	}
	return c.To == n.cfg.NodeID && c.From == n.caller(r).ID
}

// dialTarget returns a connection to the job that receives the volumes of a move.
func (s *set) dialTarget(ctx context.Context, c *state.HolderChange) (net.Conn, error) {
	addr, err := s.n.addrOf(c.To)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, headerTimeout)
	defer cancel()
	conn, err := s.n.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = fmt.Fprintf(conn, "POST /moves/%s/%s HTTP/1.1\r\nHost: %s\r\nContent-Length: 0\r\n\r\n", s.id, c.ID, addr)
	r := bufio.NewReader(conn)
	answer, err := http.ReadResponse(r, nil)
	switch {
	case err != nil:
	case answer.StatusCode == http.StatusSwitchingProtocols:
		return bufferedConn{conn, r}, nil
	case answer.StatusCode == http.StatusServiceUnavailable:
		err = errPreparing
	default:
		text, _ := io.ReadAll(io.LimitReader(answer.Body, 200))
		err = reason.FromHeader(answer.Header, strings.TrimSpace(string(text))).Err()
	}
	_ = conn.Close()
	return nil, err
}

// bufferedConn is a connection of which some bytes may have been read into a buffer.
type bufferedConn struct {
	net.Conn
	r *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

func newClient(dial Dial) *http.Client {
	dialInTime := func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, headerTimeout)
		defer cancel()
		return dial(ctx, to)
	}
	return meshport.Client{Dial: meshport.ByAddr(dialInTime)}.HTTP(headerTimeout)
}

// remote returns the repository of a set on another node.
func (n *Node) remote(nodeID, setID string) (*snapshot.Remote, error) {
	addr, err := n.addrOf(nodeID)
	return &snapshot.Remote{Client: n.client, URL: "http://" + addr.String() + "/sets/" + setID}, err
}

// list returns the repository of a set on another node, and its snapshots.
func (n *Node) list(ctx context.Context, nodeID, setID string) (*snapshot.Remote, []snapshot.Header, error) {
	src, err := n.remote(nodeID, setID)
	if err != nil {
		return nil, nil, err
	}
	headers, err := src.Snapshots(ctx)
	return src, headers, err
}

// Source returns the snapshots of a set that this node or another has. Other nodes let a manager read them.
func (n *Node) Source(nodeID, setID string) (snapshot.Source, error) {
	if nodeID != n.cfg.NodeID {
		return n.remote(nodeID, setID)
	}
	n.mu.Lock()
	s := n.sets[setID]
	n.mu.Unlock()
	if s == nil {
		return nil, reason.Errorf("this node keeps no such snapshots")
	}
	return s.repository(), nil
}
