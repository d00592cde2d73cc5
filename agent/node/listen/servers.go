package listen

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Limits of the API's listeners.
const (
	maxConns        = 1024
	maxHeaderBytes  = 256 << 10
	headerTimeout   = 10 * time.Second
	idleTimeout     = 5 * time.Minute
	shutdownTimeout = 5 * time.Second
	drainPoll       = 5 * time.Millisecond
)

// Servers are the HTTP servers of a node's API, one for each listener.
type Servers struct {
	// ShutdownTimeout is how long requests in progress may take after their contexts have ended.
	ShutdownTimeout time.Duration

	sockets *handover.Sockets
	log     *slog.Logger
	// draining is closed by Drain. listeners has a channel for each *connLimit, closed after its last Accept.
	draining  chan struct{}
	listeners sync.Map
}

// ServeAPI opens the unix socket at path, and the address of t if it has one. It serves h there in g, until ctx ends.
func (s *Servers) ServeAPI(ctx context.Context, g *errgroup.Group, path string, t TCP, h http.Handler) error {
	var (
		tcp    net.Listener
		secure *tls.Config
		err    error
	)
	if t.Addr != "" { // before the socket: a client that finds the socket also finds the address
		tcp, secure, err = t.listen(s.sockets)
		if err != nil && !(t.WaitForAddr && errors.Is(err, syscall.EADDRNOTAVAIL)) {
			return err
		}
	}
	ln, err := listenUnix(ctx, s.sockets, path)
	if err != nil {
		if tcp != nil {
			_ = tcp.Close()
		}
		return err
	}
	s.log.Info("serving the Docker Engine API", "addr", path)
	socket := &socketListener{path: path, sockets: s.sockets, log: s.log, current: ln}
	s.Serve(ctx, g, socket, h, nil)
	g.Go(func() error {
		socket.watchFile(ctx)
		return nil
	})
	serveTCP := func() {
		s.log.Info("serving the Docker Engine API to clients with certificates", "addr", tcp.Addr())
		s.Serve(ctx, g, tcp, t.noBrowsers(h), secure)
	}
	if tcp != nil {
		serveTCP()
	} else if t.Addr != "" {
		g.Go(func() (err error) {
			tcp, secure, err = t.await(ctx, s.sockets, s.log)
			if tcp != nil {
				serveTCP()
			}
			return err
		})
	}
	return nil
}

// Draining is closed when Drain is called.
func (s *Servers) Draining() <-chan struct{} { return s.draining }

// Drain leaves new connections to the next agent, and returns when the open ones have ended, or ctx has. It can be
// called once.
func (s *Servers) Drain(ctx context.Context) {
	close(s.draining)
	for limit, accepted := range s.listeners.Range {
		<-accepted.(chan struct{}) // until then, one more connection may come
		for ctxtime.Sleep(ctx, drainPoll) == nil && limit.(*connLimit).open() > 0 {
		}
	}
}

// Serve serves one listener in g until ctx ends, over TLS unless secure is nil.
func (s *Servers) Serve(ctx context.Context, g *errgroup.Group, ln net.Listener, h http.Handler, secure *tls.Config) {
	srv := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
	limit := newConnLimit(ln, maxConns)
	accepted := make(chan struct{})
	s.listeners.Store(limit, accepted)
	g.Go(func() error {
		defer close(accepted)
		err := limit.serve(srv, secure)
		select {
		case <-s.draining:
		default:
			if !errors.Is(err, http.ErrServerClosed) {
				return fmt.Errorf("serve %s: %w", ln.Addr(), err)
			}
		}
		return nil
	})
	g.Go(func() error {
		select {
		case <-ctx.Done():
		case <-s.draining: // not Shutdown, which drops a request that is accepted and not read yet
			_ = limit.Close()
			srv.SetKeepAlivesEnabled(false)
			<-ctx.Done()
		}
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.ShutdownTimeout)
		defer cancel()
		if err := srv.Shutdown(end); err != nil {
			srv.Close()
		}
		s.listeners.Delete(limit)
		return nil
	})
}

// NewServers returns Servers without a listener. sockets may be nil.
func NewServers(sockets *handover.Sockets, log *slog.Logger) *Servers {
	return &Servers{ShutdownTimeout: shutdownTimeout, sockets: sockets, log: log, draining: make(chan struct{})}
}
