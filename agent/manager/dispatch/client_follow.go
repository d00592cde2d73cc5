package dispatch

import "sync"

// Follow tells the client that the manager at addr leads in a term. The client leaves a session of an earlier term at
// once: a stalled leader may send heartbeats long after it was replaced. Without a session, it tries addr next.
func (c *Client) Follow(addr string, term uint64) {
	if c.target.announce(announcement{addr, term}) {
		c.Moved()
	}
}

type announcement struct {
	addr string
	term uint64
}

// target records which manager a client is talking to, and which one it should try next.
type target struct {
	mu       sync.Mutex
	addr     string // of the present attempt or session; empty between attempts
	welcomed bool
	term     uint64       // of the session
	followed announcement // the last one that the client has followed since its last welcome
	next     string
}

// announce reports whether an announcement should interrupt the client. A leader repeats it several times a second,
// which must not keep a slow node from ever completing an attempt.
func (t *target) announce(a announcement) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.welcomed && a.term <= t.term {
		return false
	}
	connecting := !t.welcomed && t.addr != ""
	if connecting && (a.addr == t.addr || a == t.followed) {
		return false
	}
	if a != t.followed {
		t.followed, t.next = a, a.addr
	}
	return true
}

// takeNext returns the address of a leader that has just announced itself, once.
func (t *target) takeNext() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	addr := t.next
	t.next = ""
	return addr
}

// try records the beginning of an attempt, or with "" its end.
func (t *target) try(addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.addr, t.welcomed = addr, false
}

func (t *target) welcome(term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.welcomed, t.term = true, term
	t.followed = announcement{}
}
