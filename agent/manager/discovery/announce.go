package discovery

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// AnnouncePort is where nodes listen for the leader, at their mesh addresses.
	AnnouncePort = meshport.Announce
	// maxAnnouncement bounds the size of an announcement, maxManagers the number of addresses in it.
	maxAnnouncement = 8 << 10
	maxManagers     = 32
	announceTimeout = 3 * time.Second
	// Nodes without a session are called often at first, when many wait for a leader, and then seldom: they may be
	// down.
	announceOften  = 250 * time.Millisecond
	announceSeldom = 30 * time.Second
	dialTimeout    = time.Second
	announceAtOnce = 16
	// answerLife is how long an answer shows that a node is alive. A round with silent nodes takes nearly as long.
	answerLife = 5 * time.Second
	// joinTime is how long a new node may take for its first session.
	joinTime = 10 * time.Second
)

// termNote follows the addresses in an announcement.
type termNote struct {
	Term uint64 `json:"Term"`
}

// Announcer sends the managers' addresses and its term to nodes without a session, while this manager leads.
type Announcer struct {
	NodeID string // this manager's
	Store  *state.Store
	// HasSession reports whether a node has a session with this manager.
	HasSession func(nodeID string) bool
	// Managers returns the control addresses of the quorum, this manager's first.
	Managers func() []string
	// Dial connects to a node's mesh address.
	Dial   func(ctx context.Context, to netip.AddrPort) (net.Conn, error)
	Logger *slog.Logger
	// Term returns the term in which this manager leads.
	Term func() uint64
	// TellSelf announces this manager to its own node, which the mesh does not reach. It may be nil.
	TellSelf func()

	answers sync.Map // the time of each node's last answer, by its ID
}

// Answered reports whether a node has answered an announcement in the last seconds.
func (a *Announcer) Answered(nodeID string) bool {
	at, ok := a.answers.Load(nodeID)
	return ok && time.Since(at.(time.Time)) < answerLife
}

// Run calls nodes until ctx ends: often at first, when many wait for a leader, and then seldom.
func (a *Announcer) Run(ctx context.Context) error {
	began := time.Now()
	defer a.answers.Clear()
	var wait time.Duration
	for ctxtime.Sleep(ctx, wait) == nil {
		a.round(ctx, began)
		wait = announceOften
		if time.Since(began) > time.Minute {
			wait = announceSeldom
		}
	}
	return nil
}

// joining reports whether a node has just joined through this manager, whose term started at began. Such a node already
// knows the leader's address.
func joining(n *state.Node, began time.Time) bool {
	age := time.Since(n.CreatedAt)
	return n.CreatedAt.After(began) && age >= 0 && age < joinTime
}

// round calls every node without a session once.
func (a *Announcer) round(ctx context.Context, began time.Time) {
	message, err := a.message()
	if err != nil {
		return
	}
	if a.TellSelf != nil && !a.HasSession(a.NodeID) {
		a.TellSelf()
	}
	var g errgroup.Group
	g.SetLimit(announceAtOnce)
	for _, n := range a.Store.View().Nodes() {
		knowsLeader := n.ID == a.NodeID || a.HasSession(n.ID) || joining(n, began)
		if knowsLeader || !n.Mesh.Addr.IsValid() || ctx.Err() != nil {
			continue
		}
		g.Go(func() error {
			if err := a.call(ctx, n.Mesh.Addr, message); err != nil {
				a.Logger.Debug("a silent node is not reached through the mesh", "peer", n.ID, "err", err)
				return nil
			}
			a.answers.Store(n.ID, time.Now())
			return nil
		})
	}
	_ = g.Wait() // only logged
}

func (a *Announcer) message() ([]byte, error) {
	addrs, err := json.Marshal(a.Managers())
	if err != nil {
		return nil, err
	}
	note, err := json.Marshal(termNote{a.Term()})
	return append(addrs, note...), err
}

func (a *Announcer) call(ctx context.Context, to netip.Addr, message []byte) error {
	dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := a.Dial(dialCtx, netip.AddrPortFrom(to, AnnouncePort))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := conn.SetDeadline(time.Now().Add(announceTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write(message); err != nil {
		return err
	}
	// The node answers with one byte. If it refuses the announcement it closes the connection, which is an answer, too.
	_, err = io.Copy(io.Discard, io.LimitReader(conn, 1))
	return err
}
