package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
)

// Listener receives the managers' addresses from the leader.
type Listener struct {
	// Listen opens AnnouncePort at the node's mesh address.
	Listen func() (net.Listener, error)
	// IsManager reports whether a mesh address is a manager's.
	IsManager func(netip.Addr) bool
	// Announced is called after each announcement.
	Announced func()
	Logger    *slog.Logger

	// rejected counts announcements that were not accepted.
	rejected atomic.Uint64

	mu    sync.Mutex
	addrs []string
	term  uint64
}

// Managers returns the control addresses of the last announcement.
func (l *Listener) Managers() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.addrs
}

// Leader returns the control address and the term of the leader that has sent the last announcement.
func (l *Listener) Leader() (addr string, term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.addrs) == 0 {
		return "", 0
	}
	return l.addrs[0], l.term
}

// Rejected returns how many announcements were not accepted.
func (l *Listener) Rejected() uint64 { return l.rejected.Load() }

// Run listens until ctx ends.
func (l *Listener) Run(ctx context.Context) error {
	ln, err := l.Listen()
	if err != nil {
		return fmt.Errorf("listen for managers: %w", err)
	}
	warnings := rpc.NewLogLimiter(l.Logger)
	stop := context.AfterFunc(ctx, func() { ln.Close() })
	defer stop()
	var calls sync.WaitGroup
	defer calls.Wait()
	for {
		c, err := ln.Accept()
		if err != nil {
			return nil // closed
		}
		calls.Go(func() { // a silent connection must not block others
			defer c.Close()
			defer context.AfterFunc(ctx, func() { c.Close() })()
			if err := l.receive(c); err != nil && ctx.Err() == nil {
				l.rejected.Add(1)
				from, _, _ := net.SplitHostPort(c.RemoteAddr().String())
				warnings.Warn(from, "rejected an announcement of managers' addresses", "err", err)
			}
		})
	}
}

// receive reads one announcement.
func (l *Listener) receive(c net.Conn) error {
	from, err := netip.ParseAddrPort(c.RemoteAddr().String())
	if err != nil || !l.IsManager(from.Addr()) {
		return errors.New("it does not come from a manager")
	}
	if err := c.SetDeadline(time.Now().Add(announceTimeout)); err != nil {
		return err
	}
	var addrs []string
	in := json.NewDecoder(io.LimitReader(c, maxAnnouncement))
	if err := in.Decode(&addrs); err != nil {
		return err
	}
	if len(addrs) == 0 || len(addrs) > maxManagers {
		return fmt.Errorf("it names %d managers", len(addrs))
	}
	for _, a := range addrs {
		if _, err := netip.ParseAddrPort(a); err != nil {
			return err
		}
	}
	var note termNote
	if err := in.Decode(&note); err != nil {
		return fmt.Errorf("read the term: %w", err)
	}
	_, _ = c.Write([]byte{'\n'}) // shows the leader that this node is alive

	l.mu.Lock()
	news := !slices.Equal(l.addrs, addrs)
	l.addrs, l.term = addrs, note.Term
	l.mu.Unlock()
	if news {
		l.Logger.Info("the leader has announced the managers' addresses", "addr", addrs)
	}
	l.Announced()
	return nil
}
