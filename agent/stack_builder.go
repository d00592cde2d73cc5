package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/proxyenv"
	"github.com/meshswarm/meshswarm/netstack/firewall"
)

// stackBuilder builds the images of deployers. If the node's tasks run in Docker or Podman (outer), it runs a built-in
// engine just for builds, which passes the finished images to outer. That engine starts with the first build.
type stackBuilder struct {
	dataDir string
	outer   *client.Client
	// outerIsBuiltin is set if outer is the built-in engine, which then builds the images itself.
	outerIsBuiltin bool
	firewall       func() *firewall.Firewall
	log            *slog.Logger

	mu      sync.Mutex
	running *builtin
	proxy   httpproxy.Config
	closed  bool
}

// firewall returns what decides where builds may connect. That of a member knows the other nodes.
func (d *daemon) firewall() *firewall.Firewall {
	if m := d.membership(); m != nil {
		return m.plane.Firewall
	}
	return dataplane.FirewallWithoutSwarm(d.sockets, d.cfg.Logger)
}

func (s *stackBuilder) dir() string { return filepath.Join(s.dataDir, datadir.Build) }

// HasOwnCache implements api.StackBuilder.
func (s *stackBuilder) HasOwnCache() bool {
	_, err := os.Stat(s.dir())
	return err == nil && !s.outerIsBuiltin
}

// Open implements api.StackBuilder.
func (s *stackBuilder) Open() (string, error) {
	if s.outerIsBuiltin {
		return s.outer.DaemonHost(), nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return "", errors.New("the node is stopping")
	}
	if s.running == nil {
		if err := s.startLocked(); err != nil {
			return "", err
		}
	}
	return "unix://" + engine.SocketPath(s.dir()), nil
}

func (s *stackBuilder) startLocked() error {
	dir := s.dir()
	if len(dir) > maxEngineDir {
		return fmt.Errorf("the path of its directory, %s, is %d bytes long, and may have %d, because there are "+
			"sockets in it: give the node a shorter --data-dir", dir, len(dir), maxEngineDir)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	runtime := ""
	for _, candidate := range []string{engine.NativeRuntime, "", engine.LandlockRuntime} { // "" is gVisor
		if engine.Check(dir, candidate) == nil {
			runtime = candidate
			break
		}
	}
	e, err := engine.New(engine.Config{
		Dir: dir, Runtime: runtime, Logger: s.log, Outer: s.outer,
		Egress: dataplane.ServeEgress, Firewall: s.firewall,
	})
	if err != nil {
		return err
	}
	e.UseProxy(s.proxy.HTTPSProxy, s.proxy.NoProxy)
	b := &builtin{engine: e, ended: make(chan error, 1)}
	if err := b.start(); err != nil {
		return err
	}
	s.running = b
	return nil
}

// shrinkCache is engine.Engine.ShrinkCache for a cache that is separate from the engine's.
func (s *stackBuilder) shrinkCache(bytes int64) int64 {
	if !s.HasOwnCache() {
		return 0
	}
	if _, err := s.Open(); err != nil {
		s.log.Warn("start the builder for deployers, to prune its cache", "err", err)
		return 0
	}
	s.mu.Lock()
	running := s.running
	s.mu.Unlock()
	return running.engine.ShrinkCache(bytes)
}

// useProxy sets the HTTP proxy for builds, like engine.Engine.UseProxy. It also applies to an engine that starts later.
func (s *stackBuilder) useProxy(url, without string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.proxy = httpproxy.Config{HTTPSProxy: url, NoProxy: without}
	if s.running != nil {
		s.running.engine.UseProxy(url, without)
	}
}

// ProxyForEngine returns the node's proxy for the builds of Docker or Podman; the API asks for it.
func (s *stackBuilder) ProxyForEngine() proxyenv.BuildProxy {
	if s.outerIsBuiltin {
		return proxyenv.BuildProxy{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	config := httpproxy.FromEnvironment()
	if s.proxy.HTTPSProxy != "" {
		config.HTTPSProxy, config.NoProxy = s.proxy.HTTPSProxy, s.proxy.NoProxy
	}
	return proxyenv.NewBuildProxy(config)
}

// run ends the engine when ctx ends. If there is a cache, it starts the engine after an hour, so that old entries
// expire without a build.
func (s *stackBuilder) run(ctx context.Context) error {
	if s.HasOwnCache() && ctxtime.Sleep(ctx, time.Hour) == nil {
		if _, err := s.Open(); err != nil {
			s.log.Warn("start the builder for deployers, to prune its cache", "err", err)
		}
	}
	<-ctx.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if s.running == nil {
		return nil
	}
	return s.running.stop()
}
