package apiserver

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// usersPoll is how often the port for users is checked without a change in the store: the node's role, its address,
// the leader and the time change without one.
const usersPoll = time.Second

// usersServer keeps a manager's port for users open while somebody has access, and ends the connections of those who
// have lost it. Only run's goroutine uses its fields, except for conns, secure and largeBody.
type usersServer struct {
	*Server
	conns  *connsByUser
	secure atomic.Pointer[tls.Config]
	// largeBody has a token while a deployer's large deploy is in memory.
	largeBody chan struct{}
	// secureFor identifies the authority and the host names that the certificate in secure was issued for.
	secureFor string
	// addr is where it listens, until stop is called.
	addr netip.AddrPort
	stop func()
	// reconciled is who had access when reconcile last ran.
	reconciled *state.Access
	// failure is the last error that was logged.
	failure string
	// leaderless is since when the manager knows no leader; zero while it knows one.
	leaderless time.Time
}

// run follows the store until ctx ends.
func (p *usersServer) run(ctx context.Context) {
	defer p.close()
	for ctx.Err() == nil {
		c, manager := p.cfg.Node.Cluster()
		if !manager {
			p.reconcile(ctx, nil)
			_ = ctxtime.Sleep(ctx, ctxtime.UntilAligned(usersPoll))
			continue
		}
		view, watch := c.Store().ViewAndWatch()
		if id, _ := c.Leader(); id != "" {
			p.leaderless = time.Time{}
		} else if p.leaderless.IsZero() {
			p.leaderless = time.Now()
		}
		p.reconcile(ctx, view.Access())
		wait, cancel := context.WithTimeout(ctx, ctxtime.UntilAligned(usersPoll))
		awaitClusterChange(wait, watch, view.Cluster())
		cancel()
		watch.Close()
	}
}

// awaitClusterChange waits until the store's Cluster object differs from old, or the watch or ctx has ended.
func awaitClusterChange(ctx context.Context, watch *state.Watch, old *state.Cluster) {
	for ctx.Err() == nil {
		if commits, err := watch.Next(ctx); err != nil || commits[len(commits)-1].View.Cluster() != old {
			return
		}
	}
}

// reconcile opens, moves or closes the port to match a, and closes the connections of users who have lost access. a is
// nil if this node serves no users.
func (p *usersServer) reconcile(ctx context.Context, a *state.Access) {
	p.conns.closeUnless(func(fingerprint string) bool {
		// A manager without a leader would not hear of a removal.
		cutOff := !p.leaderless.IsZero() && time.Since(p.leaderless) > p.leader.wait
		return !cutOff && p.holder(fingerprint) != nil && !hasLostRights(p.reconciled, a, fingerprint)
	})
	p.reconciled = a
	if a == nil {
		p.close()
		p.failure = ""
		return
	}
	st := p.cfg.Node.Status()
	err := p.renew(a, st)
	if addr := netip.AddrPortFrom(st.ListenAddr, a.Port); err == nil && addr != p.addr && st.ListenAddr.IsValid() {
		p.close()
		err = p.listen(ctx, addr)
	}
	if err != nil && err.Error() != p.failure {
		p.failure = err.Error()
		p.log.Warn("users cannot reach this manager", "port", a.Port, "err", err)
	}
}

// renew makes the API's certificate, if the authority or an address has changed.
func (p *usersServer) renew(a *state.Access, st control.Status) error {
	hosts := []string{st.NodeAddr, st.Hostname, "localhost", "127.0.0.1"} // the last two for tunnels
	for _, user := range a.Users {
		hosts = append(hosts, user.Hosts...)
	}
	hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
	want := string(a.Cert) + strings.Join(hosts, " ")
	if want == p.secureFor {
		return nil
	}
	authority, err := access.ParseAuthority(a.Cert, a.Key)
	if err != nil {
		return err
	}
	secure, err := authority.ServerTLS(hosts, p.cfg.Now())
	if err != nil {
		return err
	}
	p.admitRenewed(secure)
	p.secure.Store(secure)
	p.secureFor = want
	return nil
}

func (p *usersServer) listen(ctx context.Context, addr netip.AddrPort) error {
	select {
	case <-p.servers.Draining(): // the port is the next agent's
		return nil
	default:
	}
	open := func() (net.Listener, error) { return net.Listen("tcp", addr.String()) }
	ln, err := p.cfg.Sockets.Listen("tcp", addr.String(), open)
	if err != nil {
		return err
	}
	p.log.Info("serving users who have access", "addr", addr)
	ctx, cancel := context.WithCancel(ctx)
	var g errgroup.Group
	p.servers.Serve(ctx, &g, ln, http.HandlerFunc(p.serveUser), &tls.Config{
		MinVersion:         tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return p.secure.Load(), nil },
	})
	p.addr, p.failure = addr, ""
	p.stop = func() {
		cancel()
		if err := g.Wait(); err != nil && !errors.Is(err, net.ErrClosed) {
			p.log.Warn("users could not reach this manager", "addr", addr, "err", err)
		}
	}
	return nil
}

func (p *usersServer) close() {
	if p.stop != nil {
		p.stop()
		p.addr, p.stop = netip.AddrPort{}, nil
	}
}

// holder returns the user who owns the certificate with this fingerprint, according to this manager's store; nil if
// there is no such user, or the access has expired.
func (p *usersServer) holder(fingerprint string) *state.User {
	c, manager := p.cfg.Node.Cluster()
	if !manager {
		return nil
	}
	if who := c.Store().View().Access().Holder(fingerprint); who != nil && p.cfg.Now().Before(who.Expires) {
		return who
	}
	return nil
}
