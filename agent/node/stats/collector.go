package stats

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// The time between two rounds is minInterval for each nodesPerInterval nodes.
	minInterval      = 5 * time.Second
	nodesPerInterval = 250
	// maxFetches is how many nodes are asked at once, fetchTimeout how long a round waits for each.
	maxFetches   = 16
	fetchTimeout = 4 * time.Second
	// staleAfter is how long, in addition to two rounds, a node's last report stays valid if no new one arrives.
	staleAfter = maxRest
	// idleInterval is how often a node without tasks is asked, unless a client has read the figures within that time.
	idleInterval = time.Minute
)

// CollectorConfig is what a Collector needs. All fields but Sockets must be set.
type CollectorConfig struct {
	// Store is the manager's replica.
	Store *state.Store
	// HasLeader reports whether the manager knows a leader.
	HasLeader func() bool
	// Report asks a node for its report.
	Report func(ctx context.Context, nodeID string) (*Report, error)
	// ListenAddr is where the metrics are served if state.LabelMetrics names only a port.
	ListenAddr netip.Addr
	// Sockets keeps the metrics address open in an upgrade. It may be nil.
	Sockets *handover.Sockets
	Logger  *slog.Logger
}

// A Collector keeps the figures of the whole swarm on one manager. It implements api.StatsSource, and is safe for
// concurrent use.
type Collector struct {
	cfg      CollectorConfig
	now      atomic.Pointer[snapshot]
	restarts restarts
	fetches  fetches
	catalog  state.Derived[catalog]
	listener atomic.Pointer[listenerStatus]
	read     atomic.Int64  // when a client has last read the figures, in seconds since 1970
	measured chan struct{} // closed after the first round

	mu        sync.Mutex
	histories map[string]history // by the IDs of services and of nodes
	began     time.Time          // the first round
}

// NewCollector returns a Collector, which asks no node until Run is called.
func NewCollector(cfg CollectorConfig) *Collector {
	c := &Collector{cfg: cfg, measured: make(chan struct{}), histories: map[string]history{}}
	c.now.Store(&snapshot{interval: minInterval})
	c.listener.Store(&listenerStatus{})
	return c
}

// Run collects until ctx ends.
func (c *Collector) Run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	defer c.fetches.close()
	_, w := c.cfg.Store.ViewAndWatch()
	all.Go(func() { c.restarts.follow(ctx, c.cfg.Store, w) })
	all.Go(func() { c.serveMetrics(ctx) })
	for {
		// All managers ask at the same time, as far as their clocks agree, so that a node measures only once.
		interval := c.round(ctx, time.Now()).interval
		if ctxtime.Sleep(ctx, interval-time.Duration(time.Now().UnixNano())%interval) != nil {
			return
		}
	}
}

// round asks all nodes, and publishes the result.
func (c *Collector) round(ctx context.Context, now time.Time) *snapshot {
	last, v := c.now.Load(), c.cfg.Store.View()
	nodes, watched := v.Nodes(), now.Sub(time.Unix(c.read.Load(), 0)) < idleInterval
	interval := minInterval * time.Duration(1+(max(len(nodes), 1)-1)/nodesPerInterval)
	ctx, cancel := context.WithTimeout(ctx, interval)
	defer cancel()
	// If the time is not enough for all, others are left out in each round.
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	results := make([]*node, len(nodes))
	var g errgroup.Group
	g.SetLimit(maxFetches)
	for i, n := range nodes {
		switch before := last.reports[n.ID]; {
		case !n.Answers():
		case !watched && before.mayRest(now) && !slices.ContainsFunc(v.TasksByNode(n.ID), mayRun):
			results[i] = before
		default:
			g.Go(func() error {
				n := c.ask(ctx, n.ID, before, now)
				if n != nil && now.Sub(n.at) <= 2*interval+n.validFor() {
					results[i] = n
				}
				return nil
			})
		}
	}
	_ = g.Wait()
	c.fetches.keep(func(id string) bool { return v.Node(id) != nil && v.Node(id).Answers() })
	reports := make(map[string]*node, len(nodes))
	for i, n := range results {
		if n != nil {
			reports[nodes[i].ID] = n
		}
	}
	v = c.cfg.Store.View()
	next := last.next(now, v, c.catalog.Get(v, newCatalog), reports, c.restarts.counts(c.cfg.Store, now))
	next.interval, next.leader = interval, c.cfg.HasLeader()
	c.record(last, next)
	c.now.Store(next)
	if last.time.IsZero() {
		close(c.measured)
	}
	return next
}

func mayRun(t *state.Task) bool { return !state.Terminal(t.Status.State) }

// snapshot returns the last round for a client.
func (c *Collector) snapshot() *snapshot {
	c.read.Store(time.Now().Unix())
	return c.now.Load()
}

// ask returns a node's new report, or else last.
func (c *Collector) ask(ctx context.Context, id string, last *node, now time.Time) *node {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	r, err := c.fetches.get(ctx, id, c.cfg.Report)
	if err != nil {
		c.cfg.Logger.Debug("a node sends no statistics", "peer", id, "err", err)
		return last
	}
	return newNode(c.cfg.Store.View(), id, r, last, now)
}

// record appends a round to the histories, and removes those of removed services and nodes. It skips the first round
// and a node's first report, which have no rates. A dormant service gets its rows when it is active again.
func (c *Collector) record(last, s *snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if s.view != last.view {
		maps.DeleteFunc(c.histories, func(id string, _ history) bool {
			_, isNode := s.nodes[id]
			return !isNode && !s.catalog.hasService(id)
		})
	}
	if last.time.IsZero() {
		c.began = s.time
		return
	}

	add := func(id string, u api.Usage) {
		r := newRow(s.time, u, since(s.restarts[id], last.restarts[id]))
		c.histories[id] = c.histories[id].add(r, s.rowLimit())
	}
	for id, service := range s.services {
		c.histories[id] = c.padLocked(c.histories[id], id, last)
		add(id, service.Usage)
	}
	for id, n := range s.nodes {
		if n.Reporting && last.nodes[id].Reporting {
			n.Tasks.CPU, n.Tasks.Memory = n.CPU, n.Memory
			add(id, n.Tasks)
		}
	}
}

// padLocked completes the history of a service that is dormant in a round, up to that round. It may change h.
func (c *Collector) padLocked(h history, id string, s *snapshot) history {
	if _, isActive := s.services[id]; isActive || !s.catalog.hasService(id) {
		return h
	}

	from := slices.MaxFunc([]time.Time{c.began, s.view.Service(id).CreatedAt, h.end()}, time.Time.Compare)
	return h.pad(from.Add(s.interval), s.time, s.rowLimit())
}

func (s *snapshot) rowLimit() int { return rowLimit(len(s.nodes) + len(s.catalog.services)) }

// Stats implements api.StatsSource.
func (c *Collector) Stats() api.Stats {
	stats, l := c.snapshot().stats(), c.listener.Load()
	stats.MetricsAddr, stats.MetricsError = l.addr, l.problem
	stats.TroubledSites = c.troubledSites()
	v := c.cfg.Store.View()
	stats.OpenSites, stats.OpenPorts = control.Openings(v, time.Now())
	stats.TroubledRecords = control.TroubledRecords(v)
	restored, isReadOnly := v.Cluster().Restored()
	stats.Restored, stats.StoresWritable = restored, !isReadOnly
	stats.OnHold = v.Cluster().IsOnHold()
	return stats
}

// Service implements api.StatsSource.
func (c *Collector) Service(id string) api.ServiceHistory {
	s := c.now.Load()
	tasks := s.tasks(func(t *task) bool { return t.ServiceID == id })

	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.padLocked(slices.Clone(c.histories[id]), id, s)
	return api.ServiceHistory{Now: s.service(id), Tasks: taskStats(tasks), History: h.columns()}
}

// Node implements api.StatsSource.
func (c *Collector) Node(id string) api.NodeHistory {
	s := c.snapshot()
	tasks := s.tasks(func(t *task) bool { return t.NodeID == id })
	return api.NodeHistory{Now: s.node(id), Tasks: taskStats(tasks), History: c.history(id)}
}

func (c *Collector) history(id string) api.History {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.histories[id].columns()
}
