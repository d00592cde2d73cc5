package relay

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Server passes datagrams between the nodes that are connected to it.
type Server struct {
	mu      sync.RWMutex
	nodes   map[string]*node
	leading atomic.Bool

	relayed, dropped prometheus.Counter
}

// node is a connected node.
type node struct {
	conn  net.Conn
	queue *queue
}

// NewServer returns a Server. r may be nil.
func NewServer(r prometheus.Registerer) (*Server, error) {
	s := &Server{
		nodes: map[string]*node{},
		relayed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "meshswarm_relay_datagrams",
			Help: "Datagrams that this manager has relayed between other nodes.",
		}),
		dropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "meshswarm_relay_dropped_datagrams",
			Help: "Datagrams that this manager has not relayed because their receiver was too slow.",
		}),
	}
	if r == nil {
		return s, nil
	}
	nodes := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "meshswarm_relay_nodes_count",
		Help: "Nodes that are connected to this manager's relay.",
	}, func() float64 {
		s.mu.RLock()
		defer s.mu.RUnlock()
		return float64(len(s.nodes))
	})
	return s, errors.Join(r.Register(s.relayed), r.Register(s.dropped), r.Register(nodes))
}

// SetLeading tells the nodes whether this manager leads the swarm. They prefer the relays of other managers.
func (s *Server) SetLeading(leading bool) {
	if s.leading.Swap(leading) == leading {
		return
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, n := range s.nodes {
		s.notify(n)
	}
}

func (s *Server) notify(n *node) {
	notice := []byte{noticeLeader, 0}
	if s.leading.Load() {
		notice[1] = 1
	}
	n.queue.push("", "", notice)
	n.queue.send()
}

// Serve relays what the node with an ID sends on a connection, until that ends, and closes it. The caller has verified
// the ID. A new connection of a node replaces its last one.
func (s *Server) Serve(c net.Conn, id string) error {
	self := &node{conn: c, queue: newQueue(c)}
	self.queue.dropped = func(frames int) { s.dropped.Add(float64(frames)) }
	s.mu.Lock()
	old := s.nodes[id]
	s.nodes[id] = self
	s.mu.Unlock()
	if old != nil {
		_ = old.conn.Close()
	}
	written := make(chan struct{})
	go func() {
		defer close(written)
		_ = self.queue.run()
		_ = c.Close()
	}()
	s.notify(self)
	err := s.read(c, id, self)
	_ = c.Close()
	s.mu.Lock()
	if s.nodes[id] == self {
		delete(s.nodes, id)
	}
	s.mu.Unlock()
	self.queue.close()
	<-written
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// read forwards the frames of the node id to their receivers, until the connection fails.
func (s *Server) read(c io.Reader, id string, self *node) error {
	// Queues are flushed only when the input is used up, so datagrams that arrive together are written together.
	filled := map[*queue]bool{}
	send := func() {
		for q := range filled {
			q.send()
		}
		clear(filled)
	}
	defer send()
	if self.queue.socket != nil {
		self.queue.socket.beforeRead = send
	}
	for r := newReader(c); ; {
		if self.queue.socket == nil {
			send()
		}
		to, datagram, err := r.next()
		if err != nil {
			return err
		}
		s.mu.RLock()
		n := s.nodes[to]
		s.mu.RUnlock()
		switch {
		case len(datagram) == 0:
		case n == nil:
			self.queue.push("", to, nil)
			filled[self.queue] = true
		default:
			s.relayed.Inc()
			n.queue.push(id, id, datagram)
			filled[n.queue] = true
		}
	}
}
