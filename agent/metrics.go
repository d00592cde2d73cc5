package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// serveMetrics serves the process's metrics at the configured address until ctx ends. If patient is set, it waits until
// the machine has that address instead of failing.
func serveMetrics(ctx context.Context, c config.Config, sockets *handover.Sockets, patient bool) error {
	if c.MetricsAddr == "" || c.Metrics == nil {
		return nil
	}
	for warned := false; ; warned = true {
		err := listen.ServeMetrics(ctx, sockets, c.MetricsAddr, c.Metrics, c.Logger)
		if !patient || !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return err
		}
		if !warned {
			c.Logger.Warn("waiting for the address of the metrics", "err", err)
		}
		if ctxtime.Sleep(ctx, addressLook) != nil {
			return nil
		}
	}
}

// registerMetrics registers metrics that belong to the node as a whole.
func (m *membership) registerMetrics() (err error) {
	if m.settings.Registry == nil {
		return nil
	}
	dir := m.settings.DataDir
	for _, g := range []struct {
		name, help string
		value      func() float64
	}{
		{"certificate_days", "Days until the node's certificate ends.",
			func() float64 { return daysUntil(m.identity.get().Expiry()) }},
		{"aside_bool", "1 while a manager does not manage, because its storage or something else fails.",
			func() float64 { return number(m.supervisor.Problem() != "") }},
		{"session_bool", "1 while the node has a session with the leader.",
			func() float64 { return number(m.session.connected.Load()) }},
		{"unreported_statuses_count", "Task statuses that are not in the store yet, as far as the node knows.",
			func() float64 { return float64(m.session.Unreported()) }},
		{"unserved_ports_count", "Published ports that the node cannot open.",
			func() float64 { return float64(portrange.Count(m.facts.Ports())) }},
		{"disk_free_bytes", "Room for the node's account on the file system of its data.",
			func() float64 { return freeBytes(dir) }},
		{"disk_used_bytes", "What the node's data takes.", func() float64 { return usedBytes(dir) }},
		{"raft_disk_used_bytes", "What the log and the snapshots of a manager take.",
			func() float64 { return usedBytes(filepath.Join(dir, datadir.Raft)) }},
	} {
		opts := prometheus.GaugeOpts{Name: "meshswarm_agent_" + g.name, Help: g.help}
		err = errors.Join(err, m.settings.Registry.Register(prometheus.NewGaugeFunc(opts, g.value)))
	}
	calls := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "meshswarm_agent_calls_refused_total",
		Help: "Calls through the mesh about the managers' addresses that were not believed.",
	}, func() float64 { return float64(m.managers.announcements.Rejected()) })
	if err = errors.Join(err, m.settings.Registry.Register(calls)); err != nil {
		return fmt.Errorf("register metrics of the node: %w", err)
	}
	return nil
}

func daysUntil(t time.Time) float64 { return time.Until(t).Hours() / 24 }

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func freeBytes(dir string) float64 {
	var s unix.Statfs_t
	if err := filesystem.Stat(dir, &s); err != nil {
		return 0
	}
	return float64(s.Bavail) * float64(s.Bsize)
}

// usedBytes returns the total size of the regular files below dir. It walks the whole tree at each call.
func usedBytes(dir string) float64 {
	total := int64(0)
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // it went away meanwhile
		}
		if info, err := d.Info(); err == nil && info.Mode().IsRegular() {
			total += info.Size()
		}
		return nil
	})
	return float64(total)
}

// metricsScope is a registry for parts that end before the process does, and may start again with the same metrics.
type metricsScope struct {
	prometheus.Registerer

	mu         sync.Mutex
	collectors []prometheus.Collector
}

// newMetricsScope returns a registry that passes metrics on to r, and a function that unregisters all of them. If r is
// nil, so is the result.
func newMetricsScope(r prometheus.Registerer) (_ prometheus.Registerer, end func()) {
	if r == nil {
		return nil, func() {}
	}
	s := &metricsScope{Registerer: r}
	return s, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, c := range s.collectors {
			r.Unregister(c)
		}
		s.collectors = nil
	}
}

// Register implements prometheus.Registerer.
func (s *metricsScope) Register(c prometheus.Collector) error {
	if err := s.Registerer.Register(c); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.collectors = append(s.collectors, c)
	return nil
}

// MustRegister implements prometheus.Registerer.
func (s *metricsScope) MustRegister(cs ...prometheus.Collector) {
	for _, c := range cs {
		if err := s.Register(c); err != nil {
			panic(err)
		}
	}
}

// processorTime returns the CPU time that this process has used.
func processorTime() time.Duration {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // it fails only for wrong arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
