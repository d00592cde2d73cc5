package api

import (
	"context"
	"sync"

	"github.com/meshswarm/meshswarm/agent/internal/listen"
)

// Limits for one person at one manager.
const (
	// maxPersonRequests keeps a person's streams from using up the port's connections.
	maxPersonRequests = 128
	// maxViewerAnswers limits the answers that are held in memory to be reduced. Further requests wait.
	maxViewerAnswers = 4
)

// peopleConns knows whose connections are open, so that they can end with the access. The zero value is ready.
type peopleConns struct {
	mu     sync.Mutex
	people map[string]*personConns // by fingerprint
}

// personConns are the connections of one person.
type personConns struct {
	// answers has an item for each answer in memory.
	answers chan struct{}

	// The fields below are guarded by peopleConns.mu. conns has what ends the last request of each connection, or nil
	// while the connection is spared.
	conns    map[*listen.Conn]context.CancelFunc
	requests int
}

// begin records a request on a connection, and returns the function that records its end; false at the limit. The
// connection is spared until expose is called.
func (c *peopleConns) begin(fingerprint string, conn *listen.Conn) (p *personConns, end func(), ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.people == nil {
		c.people = map[string]*personConns{}
	}
	if p = c.people[fingerprint]; p == nil {
		p = &personConns{answers: make(chan struct{}, maxViewerAnswers), conns: map[*listen.Conn]context.CancelFunc{}}
		c.people[fingerprint] = p
	}
	if p.requests >= maxPersonRequests {
		return nil, nil, false
	}
	p.requests++
	p.conns[conn] = nil
	return p, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		p.requests--
	}, true
}

// expose has cancel called, and the connection closed, when the person's access ends.
func (c *peopleConns) expose(p *personConns, conn *listen.Conn, cancel context.CancelFunc) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.conns[conn] = cancel
}

// closeUnless ends the requests and connections of all people who are not allowed, and forgets closed connections.
func (c *peopleConns) closeUnless(allowed func(fingerprint string) bool) {
	for _, fingerprint := range c.fingerprints() {
		for conn, cancel := range c.take(fingerprint, !allowed(fingerprint)) {
			cancel()
			_ = conn.Close()
		}
	}
}

func (c *peopleConns) fingerprints() (all []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for fingerprint := range c.people {
		all = append(all, fingerprint)
	}
	return all
}

// take forgets the closed connections of a person. With all, it also forgets those that are not spared, and returns
// them.
func (c *peopleConns) take(fingerprint string, all bool) map[*listen.Conn]context.CancelFunc {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, taken := c.people[fingerprint], map[*listen.Conn]context.CancelFunc{}
	for conn, cancel := range p.conns {
		if all && cancel != nil {
			taken[conn] = cancel
		} else if !conn.IsClosed() {
			continue
		}
		delete(p.conns, conn)
	}
	if len(p.conns) == 0 && p.requests == 0 {
		delete(c.people, fingerprint)
	}
	return taken
}
