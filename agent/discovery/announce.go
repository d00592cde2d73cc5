package discovery

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/internal/node/meshport"
	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// AnnouncePort is where nodes listen for the leader, at their mesh addresses.
	AnnouncePort = meshport.Announce
	// AnnounceConns is how many connections one manager may have at once.
	AnnounceConns = meshport.AnnounceConns
	// maxAnnouncement bounds the size of an announcement, maxManagers the number of addresses in it.
	maxAnnouncement = 8 << 10
	maxManagers     = 32
	announceTimeout = 3 * time.Second
	// Nodes without a session are called often at first, when many wait for a leader, and then seldom: they may be
	// down.
	announceFirst  = time.Second
	announceOften  = 250 * time.Millisecond
	announceSeldom = 30 * time.Second
	dialTimeout    = time.Second
	announceAtOnce = 16
	// joinTime is how long a new node may take for its first session.
	joinTime = 10 * time.Second
)

// Announcer sends the managers' addresses to nodes without a session, while this manager leads.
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
}

// Run calls nodes until ctx ends: often at first, when many wait for a leader, and then seldom.
func (a *Announcer) Run(ctx context.Context) error {
	began := time.Now()
	wait := announceFirst // most nodes find the leader by themselves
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
	message, err := json.Marshal(a.Managers())
	if err != nil {
		return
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
			}
			return nil
		})
	}
	_ = g.Wait() // only logged
}

func (a *Announcer) call(ctx context.Context, to netip.Addr, message []byte) error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := a.Dial(ctx, netip.AddrPortFrom(to, AnnouncePort))
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(announceTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write(message); err != nil {
		return err
	}
	// The other side closes when it has read.
	_, err = io.Copy(io.Discard, io.LimitReader(conn, 1))
	return err
}
