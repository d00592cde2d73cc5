package listen

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/meshswarm/meshswarm/agent/node/handover"
)

// Limits of the metrics address. They are low because its clients are not authenticated.
const (
	maxScrapers   = 32
	scrapeTimeout = 10 * time.Second
	// maxRenderings limits how many responses are rendered at the same time. The others wait.
	maxRenderings = 2
)

// ServeMetrics answers GET /metrics at addr (ip:port) with what g gathers, in Prometheus' text format, until ctx ends.
// That address serves nothing else, and gives no access to the node. s may be nil.
func ServeMetrics(
	ctx context.Context, s *handover.Sockets, addr string, g prometheus.Gatherer, log *slog.Logger,
) error {
	ln, err := s.Listen("tcp", addr, func() (net.Listener, error) { return net.Listen("tcp", addr) })
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("open metrics address %s: %w: choose another with --metrics-addr", addr, err)
	case err != nil:
		return fmt.Errorf("open metrics address %s: %w: check --metrics-addr", addr, err)
	}
	log.Info("serving metrics", "addr", ln.Addr().String())
	return serveScrapers(ctx, ln, metricsServer(g, log))
}

// ServeScrapes answers GET /metrics at ln with h, and nothing else, until ctx ends. It closes ln. h must need little
// memory and time: a client that does not read its response may be replaced by another.
func ServeScrapes(ctx context.Context, ln net.Listener, h http.Handler, log *slog.Logger) error {
	defer ln.Close()
	return serveScrapers(ctx, ln, scrapeServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setIdle(r)
		h.ServeHTTP(w, r)
	}), slog.NewLogLogger(log.Handler(), slog.LevelDebug)))
}

func serveScrapers(ctx context.Context, ln net.Listener, srv *http.Server) error {
	run, ctx := errgroup.WithContext(ctx)
	run.Go(func() error {
		if err := newConnLimit(ln, maxScrapers).serve(srv, nil); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve metrics: %w", err)
		}
		return nil
	})
	run.Go(func() error {
		<-ctx.Done()
		return srv.Close()
	})
	return run.Wait()
}

func metricsServer(g prometheus.Gatherer, log *slog.Logger) *http.Server {
	errorLog := slog.NewLogLogger(log.Handler(), slog.LevelDebug)
	return scrapeServer(bufferResponses(promhttp.HandlerFor(g, promhttp.HandlerOpts{
		ErrorLog: errorLog, ErrorHandling: promhttp.ContinueOnError, DisableCompression: true,
	})), errorLog)
}

func scrapeServer(h http.Handler, errorLog *log.Logger) *http.Server {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", h)
	return &http.Server{
		Handler:        mux,
		ReadTimeout:    scrapeTimeout,
		WriteTimeout:   scrapeTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: 16 << 10,
		ErrorLog:       errorLog,
	}
}

// bufferResponses renders a response completely before it is sent. So a client that does not read its response holds up
// no other: its connection counts as idle, and may be replaced.
func bufferResponses(next http.Handler) http.Handler {
	turns := semaphore.NewWeighted(maxRenderings)
	render := func(r *http.Request, p *Buffer) error {
		if err := turns.Acquire(r.Context(), 1); err != nil {
			return err
		}
		defer turns.Release(1)
		next.ServeHTTP(p, r)
		return nil
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := &Buffer{header: w.Header(), Code: http.StatusOK}
		if render(r, p) != nil {
			return // the client went away
		}
		setIdle(r)
		w.WriteHeader(p.Code)
		_, _ = w.Write(p.Bytes())
	})
}

// setIdle marks the request's connection as idle, so that a new connection may replace it.
func setIdle(r *http.Request) {
	if conn := ConnOf(r); conn != nil {
		conn.setIdle()
	}
}
