package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	reverseTimeout = 10 * time.Second // for the node's answer
	maxReverse     = 100              // of one node at once
	// errorTrailer carries why a reverse stream ended early.
	errorTrailer = "Meshswarm-Error"
)

// ErrNoSession: the node has no session with the leader, so it gets no requests.
var ErrNoSession = errors.New("node has no session with the leader: it is down or was cut off")

// pendingReverse is a reverse stream that the node has not opened yet.
type pendingReverse struct {
	node      string
	result    chan reverseResult // one
	abandoned chan struct{}      // closed when Reverse no longer waits
}

type reverseResult struct {
	conn *reverseConn
	err  error
}

// Logs returns the output of a task from its node. The reader ends with the output, or with the node's error; the
// caller closes it. If the node has no session, the error is ErrNoSession, at once.
func (d *Dispatcher) Logs(ctx context.Context, nodeID string, req LogRequest) (io.ReadCloser, error) {
	conn, err := d.Reverse(ctx, nodeID, kindLogs, req)
	if err != nil {
		return nil, fmt.Errorf("read logs of task %s: %w", req.TaskID, err)
	}
	return conn, nil
}

// Reverse asks a node, through its session, to open a stream back to the leader, and returns the leader's end. kind and
// req say what the node should send. The stream ends with Close, with the node's last data, or with ctx.
func (d *Dispatcher) Reverse(ctx context.Context, nodeID, kind string, req any) (io.ReadWriteCloser, error) {
	t, err := d.current()
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(req)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	id := state.NewID()
	s, r, err := t.expectReverse(nodeID, id)
	if err != nil {
		return nil, err
	}
	s.requestReverse(openRequest{ID: id, Kind: kind, Request: body})
	select {
	case a := <-r.result:
		if a.err == nil {
			a.conn.closeWith(ctx)
			return a.conn, nil
		}
		err = a.err
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-s.ctx.Done():
		err = fmt.Errorf("node %s: %w", nodeID, ErrNoSession)
	case <-time.After(reverseTimeout):
		err = fmt.Errorf("node %s did not answer within %s", nodeID, reverseTimeout)
	}
	t.forgetReverse(id, r)
	return nil, err
}

func (t *term) expectReverse(nodeID, id string) (*session, *pendingReverse, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.sessions[nodeID]
	if s == nil {
		return nil, nil, fmt.Errorf("node %s: %w", nodeID, ErrNoSession)
	}
	if t.reverseCount[nodeID] >= maxReverse {
		return nil, nil, fmt.Errorf("node %s has %d streams open: %w", nodeID, maxReverse, rpc.ErrTooMany)
	}
	t.reverseCount[nodeID]++
	r := &pendingReverse{node: nodeID, result: make(chan reverseResult, 1), abandoned: make(chan struct{})}
	t.reverse[id] = r
	return s, r, nil
}

// forgetReverse drops a stream that Reverse no longer waits for, whether the node has opened it or not.
func (t *term) forgetReverse(id string, r *pendingReverse) {
	close(r.abandoned)
	if t.claimReverse(id, r.node) != nil {
		t.endReverse(r.node)
	}
}

// claimReverse removes the pending stream with this ID and returns it. It returns nil if the stream was already
// claimed, or was requested from another node.
func (t *term) claimReverse(id, node string) *pendingReverse {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.reverse[id]
	if r == nil || r.node != node {
		return nil
	}
	delete(t.reverse, id)
	return r
}

func (t *term) endReverse(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reverseCount[node]--
	if t.reverseCount[node] == 0 {
		delete(t.reverseCount, node)
	}
}

func (t *term) refuseReverse(node string, no openRefusal) {
	if r := t.claimReverse(no.ID, node); r != nil {
		t.endReverse(node)
		r.result <- reverseResult{err: fmt.Errorf("node %s: %s", node, reason.Clip(no.Message, maxStatusText))}
	}
}

// ServeReverse is the handler of POST /v1/logs/{id}, with which a node opens a reverse stream.
func (d *Dispatcher) ServeReverse(w http.ResponseWriter, r *http.Request) {
	peer, ok := rpc.PeerFrom(r.Context())
	if !ok {
		rpc.WriteError(w, rpc.ErrNoCertificate)
		return
	}
	t, err := d.current()
	if err == nil {
		err = t.begin()
	}
	if err != nil {
		rpc.WriteError(w, err)
		return
	}
	defer t.handlers.Done()
	rev := t.claimReverse(r.PathValue("id"), peer.NodeID)
	if rev == nil {
		rpc.WriteError(w, rpc.ErrNotFound.With("no request for this stream is open"))
		return
	}
	defer t.endReverse(peer.NodeID)
	conn, err := newReverseConn(w, r)
	if err != nil {
		rev.result <- reverseResult{err: err}
		return
	}
	rev.result <- reverseResult{conn: conn}
	select {
	case <-conn.done:
	case <-rev.abandoned:
	case <-r.Context().Done():
	case <-t.ctx.Done():
	}
	conn.shutDown()
}

// reverseConn is the leader's end of a reverse stream: the body and the response of the node's HTTP request. These are
// invalid after the handler returns, so shutDown first waits for all Reads and Writes.
type reverseConn struct {
	r    *http.Request
	w    http.ResponseWriter
	rc   *http.ResponseController
	once sync.Once
	done chan struct{} // closed by Close
	stop func() bool

	mu      sync.Mutex
	closed  bool
	calls   int           // running Reads and Writes
	drained chan struct{} // closed after closed is set and the last call has returned
}

func newReverseConn(w http.ResponseWriter, r *http.Request) (*reverseConn, error) {
	rc := http.NewResponseController(w)
	if err := rc.EnableFullDuplex(); err != nil {
		return nil, fmt.Errorf("open reverse stream: %w", err)
	}
	w.WriteHeader(http.StatusOK)
	if err := rc.Flush(); err != nil {
		return nil, fmt.Errorf("open reverse stream: %w", err)
	}
	return &reverseConn{r: r, w: w, rc: rc, done: make(chan struct{}), drained: make(chan struct{})}, nil
}

// closeWith closes the connection with ctx.
func (c *reverseConn) closeWith(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() { c.once.Do(func() { close(c.done) }) })
	c.mu.Lock()
	c.stop = stop
	c.mu.Unlock()
}

func (c *reverseConn) beginCall() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.calls++
	}
	return !c.closed
}

func (c *reverseConn) endCall() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls--
	if c.closed && c.calls == 0 {
		close(c.drained)
	}
}

// Read implements io.Reader.
func (c *reverseConn) Read(p []byte) (int, error) {
	if !c.beginCall() {
		return 0, errTermOver
	}
	defer c.endCall()
	n, err := c.r.Body.Read(p)
	if errors.Is(err, io.EOF) {
		if text := c.r.Trailer.Get(errorTrailer); text != "" {
			err = errors.New(reason.Clip(text, maxStatusText))
		}
	}
	return n, err
}

// Write implements io.Writer.
func (c *reverseConn) Write(p []byte) (int, error) {
	if !c.beginCall() {
		return 0, errTermOver
	}
	defer c.endCall()
	n, err := c.w.Write(p)
	if err == nil {
		err = c.rc.Flush()
	}
	return n, err
}

// Close implements io.Closer.
func (c *reverseConn) Close() error {
	c.mu.Lock()
	stop := c.stop
	c.mu.Unlock()
	if stop != nil {
		stop()
	}
	c.once.Do(func() { close(c.done) })
	return nil
}

// shutDown interrupts running Reads and Writes, waits for them, and refuses new ones. If none is running, the stream
// ends cleanly.
func (c *reverseConn) shutDown() {
	c.mu.Lock()
	c.closed = true
	busy := c.calls > 0
	c.mu.Unlock()
	if busy {
		_ = c.rc.SetReadDeadline(time.Unix(1, 0))
		_ = c.rc.SetWriteDeadline(time.Unix(1, 0))
		<-c.drained
	}
}
