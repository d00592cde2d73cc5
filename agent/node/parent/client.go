package parent

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/node/handover"
)

// isAgent is set by Main.
var isAgent bool

// Client is an agent's connection to its parent.
type Client struct {
	// Program and Log are those of the parent's Config.
	Program, Log string
	// Next is true for an agent that takes over from another. Predecessor then delivers the connection to the old
	// agent.
	Next        bool
	Predecessor chan *handover.Conn
	// Events are the parent's other messages, in their order.
	Events chan Event

	conn *handover.Conn

	mu     sync.Mutex
	report message // what the heartbeat repeats; empty after the trial
}

// Event is a message from the parent. The zero value means that an upgrade has succeeded.
type Event struct {
	// Successor is the connection to an agent that this one has to hand over to.
	Successor *handover.Conn
	// Reload asks for an upgrade to the installed program.
	Reload bool
	// Failure is why an upgrade has failed.
	Failure string
}

// Connect returns the connection to the parent, nil if this process is no agent. It can be called once. An agent that
// is to take over from another first calls check, whose error ends the upgrade before the old agent has noticed it.
func Connect(check func() error) (*Client, error) {
	if !isAgent {
		return nil, nil
	}
	conn, err := handover.NewConn(controlFD)
	var first message
	if err == nil {
		_, err = conn.Receive(&first)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to the parent process: %w", err)
	}
	c := &Client{
		Program:     first.Program,
		Log:         first.Log,
		Next:        first.Kind == kindNext,
		Predecessor: make(chan *handover.Conn, 1),
		Events:      make(chan Event, 16),
		conn:        conn,
	}
	if !c.Next {
		return c, nil
	}

	if !isParentsProgram() { // the way back from a failed upgrade must stay open
		if err := check(); err != nil {
			return nil, errors.Join(err, conn.Send(message{Kind: kindFailed, Text: err.Error()}))
		}
	}
	c.say(message{Kind: kindStarted})
	return c, nil
}

// isParentsProgram reports whether this process runs the same file as its parent.
func isParentsProgram() bool {
	own, ownErr := os.Stat(self)
	parents, parentErr := os.Stat(fmt.Sprintf("/proc/%d/exe", os.Getppid()))
	return ownErr == nil && parentErr == nil && os.SameFile(own, parents)
}

// Listen reads the parent's messages, and sends heartbeats during a trial, as long as the process runs. It calls stop
// when the node is to end. If the parent dies, Listen kills this process, because the kernel's parent-death signal does
// not apply to a binary with capabilities.
func (c *Client) Listen(stop func()) {
	if c.Next {
		go c.beat()
	}
	for {
		var m message
		fds, err := c.conn.Receive(&m)
		if err != nil {
			_ = unix.Kill(unix.Getpid(), unix.SIGKILL)
			return
		}
		var conn *handover.Conn
		if len(fds) == 1 {
			conn, _ = handover.NewConn(fds[0]) // without it, the other agent reports that it has no connection
		}
		switch {
		case m.Kind == kindStop:
			stop()
		case m.Kind == kindTakeOver && conn != nil:
			c.Predecessor <- conn
		case m.Kind == kindHandOver && conn != nil:
			c.Events <- Event{Successor: conn}
		case m.Kind == kindOutcome:
			c.say(message{})
			c.Events <- Event{Failure: m.Text}
		case m.Kind == kindReload && len(c.Events) == 0:
			c.Events <- Event{Reload: true}
		}
	}
}

func (c *Client) beat() {
	tick := time.NewTicker(Heartbeat)
	defer tick.Stop()
	for range tick.C {
		c.mu.Lock()
		m := c.report
		if m.Kind != "" {
			_ = c.conn.Send(m)
		}
		c.mu.Unlock()
		if m.Kind == "" {
			return
		}
	}
}

// say sends a report to the parent, and makes the heartbeat repeat it. An empty message ends the trial, and later
// reports are dropped.
func (c *Client) say(m message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.report.Kind == "" && m.Kind != kindStarted {
		return
	}
	c.report = m
	if m.Kind != "" {
		_ = c.conn.Send(m) // Listen notices a parent that is gone
	}
}

// Upgrade asks the parent to replace this agent. An Event has the outcome.
func (c *Client) Upgrade(u Upgrade) error {
	return c.conn.Send(message{Kind: kindUpgrade, Upgrade: &u})
}

// TookOver reports that this agent serves the node, and what it lacks to be healthy.
func (c *Client) TookOver(lacks string) { c.say(message{Kind: kindTookOver, Text: lacks}) }

// Healthy reports that this agent has passed its trial.
func (c *Client) Healthy() { c.say(message{Kind: kindHealthy}) }

// Failed reports why an agent on trial ends.
func (c *Client) Failed(err error) { c.say(message{Kind: kindFailed, Text: err.Error()}) }
