package agent

import (
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/agent/node/leave"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// The advertised address is looked up again every lookupEvery, and every lookupLost while the node has lost its
// address, its session or the path to another node.
const lookupEvery, lookupLost = 10 * time.Second, 2 * time.Second

// addrWatcher notices when the address that a member advertises has changed, and makes the node use the new one.
type addrWatcher struct {
	settings config.Settings
	// connected reports whether the node has a session, and unreached lists the nodes that the mesh does not reach.
	connected func() bool
	unreached func() []string
	// moved is called after the new address was stored in the settings.
	moved func(netip.AddrPort)

	// hadAddr is the last advertised address that was one of this machine's.
	hadAddr atomic.Pointer[netip.Addr]
}

// run switches the advertised address whenever the node's address changes, until ctx ends. Tasks and their connections
// are not affected. A manager rejoins raft with the new address.
func (w *addrWatcher) run(ctx context.Context) error {
	s := w.settings
	w.lost() // records the address that the machine has at the start
	for last := time.Now(); ctxtime.Sleep(ctx, ctxtime.UntilAligned(lookupLost)) == nil; {
		networkWorks := !w.lost() && w.connected() && len(w.unreached()) == 0
		if networkWorks && time.Since(last) < lookupEvery-lookupLost/2 {
			continue
		}
		last = time.Now()
		old := s.Advertised()
		now, err := s.AddrNow(ctx, old)
		if err != nil || now == old || !now.Addr().IsGlobalUnicast() { // keep the last known address
			continue
		}
		s.Logger.Info("this node has another address now", "addr", now.String())
		s.MoveTo(now)
		w.moved(now)
	}
	return nil
}

// lost reports whether the machine has lost the address that the node advertises. An address that it never had, such as
// a NAT's, is not lost.
func (w *addrWatcher) lost() bool {
	addr := w.settings.Advertised().Addr()
	if hostnet.CheckAddr(addr) == nil {
		w.hadAddr.Store(&addr)
		return false
	}
	had := w.hadAddr.Load()
	return had != nil && *had == addr
}

// addressLook is how often a member that waits for an address checks whether the machine has it.
const addressLook = 500 * time.Millisecond

// leaveOrder is the error that ends the wait for an address. It carries the order to leave the swarm.
type leaveOrder struct{ *order }

func (*leaveOrder) Error() string { return "the node is to leave its swarm" }

// awaitMember retries becomeMember: after a machine boots, its networks may come up and its clock may be set later than
// the node starts. The caller that started the node is told about the wait.
func (d *daemon) awaitMember(ctx context.Context, o *order, ready func(config.Info)) (*member, error) {
	late := time.After(readyTimeout)
	last := ""
	for {
		m, err := becomeMember(ctx, o)
		var away *notYet
		if !errors.As(err, &away) {
			if leave := d.awaitAddr(""); leave != nil {
				return nil, leave
			}
			return m, err
		}
		if text := "waits for its " + away.what + ": " + err.Error(); text != last {
			last = text
			d.cfg.Logger.Warn("this node "+text, "node", away.nodeID)
			if leave := d.awaitAddr("this node " + text); leave != nil {
				return nil, leave
			}
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-d.down:
			return nil, leave.ErrDown
		case leave := <-d.orders:
			return nil, &leaveOrder{leave}
		case <-late:
			ready(config.Info{
				Socket: d.cfg.Socket, State: swarm.LocalNodeStatePending, NodeID: away.nodeID, Problem: last,
			})
		case <-time.After(addressLook):
		}
	}
}

// awaitAddr records why the node is waiting, and lets it accept an order to leave meanwhile. An empty problem ends the
// wait, and further orders are refused. If an order has already arrived, it is returned as a *leaveOrder.
func (d *daemon) awaitAddr(problem string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.awaitsAddr = false
	select {
	case leave := <-d.orders:
		return &leaveOrder{leave}
	default:
	}
	if problem != "" {
		d.setStateLocked(swarm.LocalNodeStatePending, problem)
		d.awaitsAddr = true
	}
	return nil
}
