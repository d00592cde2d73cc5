package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"
)

// Limits of the listener.
const (
	maxConns      = 128
	maxHeader     = 16 << 10
	maxBody       = 8 << 20 // a Compose file of 4 MiB, with JSON's escapes
	headerTimeout = 10 * time.Second
	idleTimeout   = 30 * time.Second
	// writeTimeout is how long a page may take to accept one message of a stream.
	writeTimeout = time.Minute
)

// Commands is what the command line does for the page. All methods are called concurrently.
type Commands interface {
	// Get sends a GET request to a manager, and returns the response, whatever its status.
	Get(ctx context.Context, manager *client.Client, path string) (*http.Response, error)
	// Run runs a command line, such as "service", "rm", "web". An error's text is for the user.
	Run(ctx context.Context, manager *client.Client, args []string, streams Streams) error
	// Deploy deploys the Compose file in streams.In. The file must not be able to read this machine's files or
	// environment.
	Deploy(ctx context.Context, manager *client.Client, d Deployment, streams Streams) error
	// Exec runs a command with a terminal in a task, until it or ctx ends.
	Exec(ctx context.Context, manager *client.Client, t Terminal, streams Streams) error
}

// Streams connect a command with the page.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
	// OnChecked, unless it is nil, gets the state of the stack that a plan is for. The command that carries out this
	// plan has it as Seen.
	OnChecked func(seen string)
	Seen      string
}

// Config is what a Server needs.
type Config struct {
	// Managers are used one at a time, starting with the first.
	Managers []*client.Client
	Commands Commands
	// Listener has to be on 127.0.0.1. Run closes it.
	Listener net.Listener
	// Interval is the shortest time between two readings of the swarm; default one second.
	Interval time.Duration
}

// Server serves the page to the user who has one of its links.
type Server struct {
	cfg      Config
	host     string // the only one that requests may name
	sessions *sessions
	watcher  *watcher
	outcomes *outcomes
	// requests counts the running handlers. http.Server does not wait for those of terminals.
	requests sync.WaitGroup
}

// New checks the configuration.
func New(cfg Config) (*Server, error) {
	if len(cfg.Managers) == 0 || cfg.Commands == nil || cfg.Listener == nil {
		return nil, errors.New("a dashboard needs a manager, commands and a listener")
	}
	if at, ok := cfg.Listener.Addr().(*net.TCPAddr); !ok || !at.IP.Equal(net.IPv4(127, 0, 0, 1)) {
		return nil, fmt.Errorf("a dashboard listens only on 127.0.0.1, not on %s", cfg.Listener.Addr())
	}
	if cfg.Interval <= 0 {
		cfg.Interval = time.Second
	}
	return &Server{
		cfg:      cfg,
		host:     cfg.Listener.Addr().String(),
		sessions: &sessions{now: time.Now},
		watcher:  newWatcher(cfg),
		outcomes: newOutcomes(),
	}, nil
}

// Link returns an address that opens the page once, within ten minutes. The link before it is no longer valid. The
// token is in the fragment, which browsers neither send nor pass on.
func (s *Server) Link() string { return "http://" + s.host + "/#token=" + s.sessions.newToken() }

// Run serves until ctx ends.
func (s *Server) Run(ctx context.Context) error {
	defer s.cfg.Listener.Close()
	files, err := loadAssets()
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	server := &http.Server{
		Handler:           s.guard(s.routes(ctx, files)),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		MaxHeaderBytes:    maxHeader,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
	}
	g.Go(func() error {
		if err := server.Serve(netutil.LimitListener(s.cfg.Listener, maxConns)); ctx.Err() == nil {
			return fmt.Errorf("serve the dashboard: %w", err)
		}
		return nil
	})
	g.Go(func() error {
		s.watcher.run(ctx)
		// All requests end with ctx. Those that wait for their client are cut off.
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = server.Shutdown(last)
		_ = server.Close()
		s.requests.Wait()
		return nil
	})
	return g.Wait()
}

// routes returns the handler. ctx ends when the server stops.
func (s *Server) routes(ctx context.Context, files assets) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /", files)
	mux.HandleFunc("POST /api/session", s.openSession)
	mux.Handle("GET /api/stream", s.private(s.stream))
	mux.Handle("GET /api/lookup/{what}", s.private(s.lookup))
	mux.Handle("GET /api/logs", s.private(s.logs))
	mux.Handle("GET /api/search", s.private(s.search))
	mux.Handle("GET /api/terminal", s.private(s.terminal))
	mux.Handle("POST /api/action", s.private(func(w http.ResponseWriter, r *http.Request) { s.act(ctx, w, r) }))
	return mux
}
