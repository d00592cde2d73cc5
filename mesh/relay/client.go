package relay

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
)

const (
	// refreshInterval is how often a Client looks for relays that are new or gone.
	refreshInterval = time.Second
	// received is how many datagrams may wait for the receiver.
	received = 1024
)

// ClientConfig is the configuration of a Client.
type ClientConfig struct {
	// Relays returns the addresses of all relays.
	Relays func() []string
	// Dial connects to the relay at an address.
	Dial   func(ctx context.Context, addr string) (Conn, error)
	Logger *slog.Logger
}

// Conn is a connection to a relay.
type Conn struct {
	net.Conn
	Relay    string // the verified ID of the node that it runs on
	Addr     string // the relay's
	Tunneled bool   // it leads through another manager
}

// NetConn returns the connection, for the options of its socket.
func (c Conn) NetConn() net.Conn { return c.Conn }

// Client keeps a connection to each relay.
type Client struct {
	cfg     ClientConfig
	links   atomic.Pointer[[]*Link]
	in      chan Datagram
	refresh chan struct{} // capacity 1

	mu    sync.Mutex
	open  []*Link
	retry chan struct{} // closed and replaced by Check
}

// Datagram is a datagram from another node.
type Datagram struct {
	Link *Link
	From string  // the sender's ID
	Data *[]byte // the receiver returns it with Release
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Release gives back the datagram's memory.
func (d Datagram) Release() { buffers.Put(d.Data) }

// Link is the connection to one relay.
type Link struct {
	Conn
	queue *queue
	// leading: the relay's manager leads the swarm.
	leading atomic.Bool
	closed  atomic.Bool
	opened  time.Time
	heard   atomic.Int64 // when the last frame arrived, since opened

	mu     sync.Mutex
	absent map[string]time.Time // nodes that are not connected to the relay, and since when
}

// NewClient returns a Client; Run starts it.
func NewClient(cfg ClientConfig) *Client {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	c := &Client{cfg: cfg, in: make(chan Datagram, received)}
	c.refresh, c.retry = make(chan struct{}, 1), make(chan struct{})
	c.links.Store(&[]*Link{})
	return c
}

// Links returns the connections, those to managers that do not lead first. The caller must not change the result.
func (c *Client) Links() []*Link { return *c.links.Load() }

// Received delivers what other nodes send.
func (c *Client) Received() <-chan Datagram { return c.in }

// Refresh makes Run call ClientConfig.Relays again at once, because its result may have changed.
func (c *Client) Refresh() {
	wakeup.Send(c.refresh)
}

// Check handles a possible change of the network. Relays without a connection are tried at once, and each connection
// sends an empty frame, so that it fails if a NAT has forgotten it.
func (c *Client) Check() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.retry)
	c.retry = make(chan struct{})
	for _, l := range c.open {
		l.queue.push("", "", nil)
		l.queue.send()
	}
}

// Run keeps the connections until ctx ends.
func (c *Client) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	kept := map[string]context.CancelFunc{}
	for {
		relays := c.cfg.Relays()
		for _, addr := range relays {
			if kept[addr] == nil {
				linkCtx, cancel := context.WithCancel(ctx)
				kept[addr] = cancel
				running.Go(func() { c.keep(linkCtx, addr) })
			}
		}
		for addr, cancel := range kept {
			if !slices.Contains(relays, addr) {
				cancel()
				delete(kept, addr)
			}
		}
		select {
		case <-ctx.Done():
			for _, cancel := range kept {
				cancel()
			}
			return nil
		case <-time.After(ctxtime.UntilAligned(refreshInterval)):
		case <-c.refresh:
		}
	}
}

// keep maintains a connection to the relay at addr until ctx ends, and reconnects with a backoff.
func (c *Client) keep(ctx context.Context, addr string) {
	backoff := ctxtime.Backoff{First: 50 * time.Millisecond, Max: 10 * time.Second}
	for pauses := 0; ctx.Err() == nil; {
		c.mu.Lock()
		retry := c.retry
		c.mu.Unlock()
		conn, err := c.cfg.Dial(ctx, addr)
		if err == nil {
			began := time.Now()
			err = c.link(ctx, conn)
			if time.Since(began) > time.Second { // otherwise it was refused
				pauses = 0
			}
		}
		if ctx.Err() != nil {
			return
		}
		c.cfg.Logger.Debug("no connection to a relay", "addr", addr, "err", err)
		select {
		case <-ctx.Done():
			return
		case <-retry:
			pauses = 0
		case <-time.After(backoff.Pause(pauses)):
			pauses++
		}
	}
}

var errDuplicate = errors.New("there is a connection to this relay by another address")

// link uses a connection until it ends.
func (c *Client) link(ctx context.Context, conn Conn) error {
	l := &Link{Conn: conn, opened: time.Now(), queue: newQueue(conn), absent: map[string]time.Time{}}
	if !c.add(l) {
		_ = conn.Close()
		return errDuplicate
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_ = l.queue.run()
		_ = conn.Close()
	}()
	err := c.read(l)
	_ = conn.Close()
	l.closed.Store(true)
	c.remove(l)
	l.queue.close()
	<-written
	return err
}

// add publishes a link, unless there is one to the same relay.
func (c *Client) add(l *Link) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.ContainsFunc(c.open, func(o *Link) bool { return o.Relay == l.Relay }) {
		return false
	}
	c.open = append(c.open, l)
	c.publish()
	return true
}

func (c *Client) remove(l *Link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = slices.DeleteFunc(c.open, func(o *Link) bool { return o == l })
	c.publish()
}

// publish updates what Links returns. The caller holds mu.
func (c *Client) publish() {
	all := slices.Clone(c.open)
	slices.SortStableFunc(all, func(a, b *Link) int {
		aLeads, bLeads := a.Leads(), b.Leads()
		switch {
		case aLeads == bLeads:
			return 0
		case aLeads:
			return 1
		}
		return -1
	})
	c.links.Store(&all)
}

// read delivers the datagrams that arrive on a link. Like a socket, it drops those that nobody takes in time.
func (c *Client) read(l *Link) error {
	r := newReader(l.Conn)
	present := "" // the last sender
	for {
		id, datagram, err := r.next()
		l.heard.Store(int64(time.Since(l.opened)))
		switch {
		case err != nil:
			return err
		case id == "":
			if len(datagram) >= 2 && datagram[0] == noticeLeader {
				l.leading.Store(datagram[1] == 1)
				c.mu.Lock()
				c.publish()
				c.mu.Unlock()
			}
			continue
		case len(datagram) == 0:
			l.setAbsent(id)
			present = ""
			continue
		case id != present:
			present = id
			l.mu.Lock()
			delete(l.absent, id)
			l.mu.Unlock()
		}
		d := Datagram{Link: l, From: id, Data: buffers.Get().(*[]byte)}
		*d.Data = append((*d.Data)[:0], datagram...)
		select {
		case c.in <- d:
		default:
			d.Release()
		}
	}
}

// absentTime is how long a relay's notice that a node is not connected to it stays valid.
const absentTime = 300 * time.Millisecond

func (l *Link) setAbsent(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.absent) >= maxKnownIDs {
		clear(l.absent)
	}
	l.absent[id] = time.Now()
}

// Reaches reports whether a node may be reached through the link: it is open, and the relay has not said a moment ago
// that the node is not connected to it.
func (l *Link) Reaches(id string) bool {
	if l.closed.Load() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	since, ok := l.absent[id]
	return !ok || time.Since(since) > absentTime
}

// Silence returns for how long nothing has arrived from the relay.
func (l *Link) Silence() time.Duration { return time.Since(l.opened) - time.Duration(l.heard.Load()) }

// Open reports whether the connection to the relay is open.
func (l *Link) Open() bool { return !l.closed.Load() }

// Leads reports whether the relay's manager leads the swarm.
func (l *Link) Leads() bool { return l.leading.Load() }

// Send sends datagrams to the node with an ID. Like UDP, it does not report whether they arrive.
func (l *Link) Send(id string, datagrams [][]byte) error {
	if l.closed.Load() {
		return net.ErrClosed
	}
	l.queue.push(id, id, datagrams...)
	l.queue.send()
	return nil
}
