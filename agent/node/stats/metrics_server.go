package stats

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// listenRetry is the pause after the address of the metrics could not be opened.
const listenRetry = time.Second

// listenerStatus is where the metrics should be served, and why they are not.
type listenerStatus struct{ addr, problem string }

// ServeMetrics implements api.StatsSource. The text is rendered once in a round, however many clients ask.
// They wait for the first round.
func (c *Collector) ServeMetrics(w http.ResponseWriter, r *http.Request) {
	select {
	case <-c.measured:
	case <-r.Context().Done():
		return
	}
	s := c.snapshot()
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(s.metrics())
	} else if text, err := gzip.NewReader(bytes.NewReader(s.metrics())); err == nil {
		_, _ = io.Copy(w, text)
	}
}

// serveMetrics serves the metrics wherever the swarm's spec says, until ctx ends. An address that cannot be opened is
// tried again.
func (c *Collector) serveMetrics(ctx context.Context) {
	for ctx.Err() == nil {
		status := listenerStatus{}
		if addr := c.metricsAddr(c.cfg.Store.View()); addr.IsValid() {
			if err := c.serveAt(ctx, addr); err != nil {
				status = listenerStatus{addr.String(), err.Error()}
			} else {
				continue
			}
		}
		if last := c.listener.Swap(&status); status.problem != "" && status != *last {
			c.cfg.Logger.Warn("the swarm's metrics are not served", "err", status.problem)
		}
		if status.problem != "" {
			_ = ctxtime.Sleep(ctx, listenRetry)
		} else {
			c.awaitOtherAddr(ctx, netip.AddrPort{})
		}
	}
}

// awaitOtherAddr returns when the metrics should not be served at addr, or when ctx ends.
func (c *Collector) awaitOtherAddr(ctx context.Context, addr netip.AddrPort) {
	_ = state.WaitUntil(ctx, c.cfg.Store, func(v state.View) bool { return c.metricsAddr(v) != addr })
}

// metricsAddr returns where the metrics should be served; the zero value means nowhere.
func (c *Collector) metricsAddr(v state.View) netip.AddrPort {
	cluster := v.Cluster()
	if cluster == nil {
		return netip.AddrPort{}
	}
	addr, _ := state.MetricsAddr(cluster.Spec.Labels[state.LabelMetrics], c.cfg.ListenAddr)
	return addr
}

// serveAt serves until ctx ends, or the spec has another address.
func (c *Collector) serveAt(ctx context.Context, addr netip.AddrPort) error {
	ln, err := c.cfg.Sockets.Listen("tcp", addr.String(), func() (net.Listener, error) {
		return net.Listen("tcp", addr.String())
	})
	if err != nil {
		return fmt.Errorf("%w: choose another address with `meshswarm swarm update --metrics`", err)
	}
	c.listener.Store(&listenerStatus{addr: addr.String()})
	c.cfg.Logger.Info("serving the swarm's metrics", "addr", addr.String())
	ctx, stop := context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		defer stop()
		c.awaitOtherAddr(ctx, addr)
	}()
	err = listen.ServeScrapes(ctx, ln, http.HandlerFunc(c.ServeMetrics), c.cfg.Logger)
	stop()
	<-watched
	return err
}
