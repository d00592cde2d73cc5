package stats

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// maxPairs bounds the pairs of the swarm.
	maxPairs = 20_000
	// quietAfter is for how long a pair without traffic is still shown.
	quietAfter = 10 * time.Minute
	// allPaths is the number of nodes up to which direct paths are listed, too.
	allPaths = 100
)

// A snapshot is the result of a round. It is immutable.
type snapshot struct {
	time     time.Time
	interval time.Duration
	view     state.View
	leader   bool // the manager knows one
	// reports has the nodes that report.
	reports map[string]*node
	nodes   map[string]api.NodeStats // without Ways
	catalog catalog
	// services leaves out the dormant ones, which have no task, no client and no recent restart.
	services map[string]api.ServiceStats
	restarts map[string]uint64 // by service or node ID, since the Collector began
	pairs    map[pair]*traffic
	sites    map[string]*site // by route; only those that a node has reported
	// metrics returns the text for Prometheus, compressed with gzip.
	metrics func() []byte
}

// catalog has what a view says about all services and sites. Rounds share it while the store does not change, so that
// they do no work for those that nobody uses.
type catalog struct {
	services []string         // their IDs, sorted
	sites    map[string]*site // by route, without requests
}

func newCatalog(v state.View) catalog {
	c := catalog{sites: map[string]*site{}}
	for _, s := range v.Services() {
		if !s.PendingDelete {
			c.services = append(c.services, s.ID)
		}
	}

	v.ServedSites(func(stored *state.Service, one sitespec.Site) {
		c.sites[one.Route()] = &site{Site: one, service: stored.ID, stopped: !stored.Stopped.IsZero()}
	})
	return c
}

func (c catalog) hasService(id string) bool {
	_, found := slices.BinarySearch(c.services, id)
	return found
}

// traffic is that of a pair, over all nodes.
type traffic struct {
	total  Counts // since the Collector has known the pair
	rates  rates
	rtt    float64
	active time.Time
}

// next returns the snapshot after s. reports must not be changed afterwards.
func (s *snapshot) next(
	now time.Time, v state.View, all catalog, reports map[string]*node, ended restartCounts,
) *snapshot {
	n := &snapshot{
		time: now, view: v, catalog: all, reports: reports, restarts: ended.total,
		nodes: map[string]api.NodeStats{}, services: map[string]api.ServiceStats{},
	}
	n.metrics = sync.OnceValue(n.renderMetrics)
	n.addPairs(s)
	n.addSites(s)
	usage, clients := map[string]api.Usage{}, map[string]rates{}
	for _, stored := range v.Nodes() {
		stats := api.NodeStats{ID: stored.ID}
		if r := reports[stored.ID]; r != nil {
			stats = r.stats(stored.ID, s.nodes[stored.ID].Tasks.RTT)
			for _, t := range r.tasks {
				sum := usage[t.ServiceID]
				addUsage(&sum, t.usage)
				sum.Retransmissions += t.usage.Retransmissions
				usage[t.ServiceID] = sum
			}
		}
		n.nodes[stored.ID] = stats
	}
	for key, t := range n.pairs {
		if t.rates != (rates{}) {
			sum := clients[key.to]
			sum.add(t.rates)
			clients[key.to] = sum
		}
	}

	for _, active := range []iter.Seq[string]{maps.Keys(usage), maps.Keys(clients), maps.Keys(ended.lastHour)} {
		for id := range active {
			if all.hasService(id) {
				u, tcp := usage[id], clients[id].tcp(s.services[id].RTT)
				u.Connections, u.Refusals, u.RTT = tcp.Connections, tcp.Refusals, tcp.RTT
				n.services[id] = api.ServiceStats{ID: id, Usage: u, Restarts: ended.lastHour[id]}
			}
		}
	}
	return n
}

// service returns a service's statistics, even if it is dormant.
func (s *snapshot) service(id string) api.ServiceStats {
	stats := s.services[id]
	stats.ID = id
	return stats
}

// addPairs adds up the nodes' shares. A pair ends with one of its services, or when it is quiet and in no report.
func (s *snapshot) addPairs(last *snapshot) {
	s.pairs = make(map[pair]*traffic, len(last.pairs))
	for key, t := range last.pairs {
		if _, ok := knownPair(s.view, key); ok {
			s.pairs[key] = &traffic{total: t.total, rtt: t.rtt, active: t.active}
		}
	}
	reported := make(map[pair]bool, len(s.pairs))
	for id, n := range s.reports {
		fresh := last.reports[id] != n
		for key, share := range n.pairs {
			if !share.involved {
				continue
			}
			t := s.pairs[key]
			if t == nil && fresh && len(s.pairs) < maxPairs {
				t = &traffic{active: s.time}
				s.pairs[key] = t
			}
			if t == nil {
				continue
			}
			reported[key] = true
			t.rates.add(share.rates)
			if fresh && share.grown != (Counts{}) {
				t.total, t.active = t.total.plus(share.grown), s.time
			}
		}
	}
	for key, t := range s.pairs {
		t.rtt = t.rates.tcp(t.rtt).RTT
		if !reported[key] && s.time.Sub(t.active) > quietAfter {
			delete(s.pairs, key)
		}
	}
}

// clockTolerance is by how many seconds a node's clock may differ from the manager's. A round takes less.
const clockTolerance = 120

func (n *node) stats(id string, lastRTT float64) api.NodeStats {
	r := &n.report
	stats := api.NodeStats{
		ID: id, Reporting: true, CPU: n.cpu, Cores: int(r.Cores), Memory: r.Memory, MemoryTotal: r.MemoryTotal,
		DiskFree: r.DiskFree, Disks: r.Disks, EngineError: r.EngineError, NoBoot: r.NoBoot,
		TrafficBudget: r.TrafficBudget, Shortages: r.Shortages, Pace: r.Pace, MachinePorts: r.MachinePorts,
	}
	if r.LogsNotKept == api.LogsDiskFull || r.LogsNotKept == api.LogsWriteFailed {
		stats.LogsNotKept = r.LogsNotKept
	}
	stats.StopSeconds = max(r.StopSeconds, 0)
	if r.ShutdownRisk == api.ShutdownUnordered || r.ShutdownRisk == api.ShutdownHasty {
		stats.ShutdownRisk = r.ShutdownRisk
	}
	if addr, err := netip.ParseAddr(r.RefusedBalancer); err == nil {
		stats.RefusedBalancer = addr.WithZone("").String()
	}
	if ahead := float64(r.Time) - float64(n.at.Unix()); math.Abs(ahead) >= clockTolerance {
		stats.ClockAhead = ahead
	}
	var sum rates
	for _, t := range n.tasks {
		addUsage(&stats.Tasks, t.usage)
		sum.add(t.rates)
	}
	stats.Tasks.TCPStats = sum.tcp(lastRTT)
	return stats
}

// node returns a node's statistics, with its paths: whether it reaches each other node directly, by relay or not at
// all.
func (s *snapshot) node(id string) api.NodeStats {
	stats := s.nodes[id]
	stats.ID, stats.Ways = id, map[string]string{}
	n := s.reports[id]
	if n == nil {
		return stats
	}
	if len(s.nodes) <= allPaths {
		for other := range s.nodes {
			stats.Ways[other] = api.DirectPath
		}
	}
	for _, other := range n.report.Relayed {
		stats.Ways[other] = api.RelayedPath
	}
	for _, other := range n.report.Unreached {
		stats.Ways[other] = api.NoPath
	}
	delete(stats.Ways, id)
	return stats
}

func (s *snapshot) stats() api.Stats {
	out := api.Stats{
		Time: s.time, Interval: s.interval.Seconds(),
		Nodes: []api.NodeStats{}, Services: []api.ServiceStats{}, Traffic: []api.Traffic{},
	}
	for _, id := range slices.Sorted(maps.Keys(s.nodes)) {
		out.Nodes = append(out.Nodes, s.node(id))
	}
	for _, id := range s.catalog.services {
		out.Services = append(out.Services, s.service(id))
	}
	out.Sites, out.ClosedWebPorts = s.siteStats()
	for _, key := range s.sortedPairs() {
		if t := s.pairs[key]; s.time.Sub(t.active) <= quietAfter {
			out.Traffic = append(out.Traffic, api.Traffic{
				From: key.from, To: key.to, Sent: t.rates.sent, Received: t.rates.received,
				TCPStats: t.rates.tcp(t.rtt),
			})
		}
	}
	return out
}

func (s *snapshot) sortedPairs() []pair {
	return slices.SortedFunc(maps.Keys(s.pairs), func(a, b pair) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to))
	})
}

// tasks returns the reported tasks that keep accepts, by their services and slots.
func (s *snapshot) tasks(keep func(*task) bool) (list []*task) {
	for _, n := range s.reports {
		for _, t := range n.tasks {
			if keep(t) {
				list = append(list, t)
			}
		}
	}
	slices.SortFunc(list, func(a, b *task) int {
		return cmp.Or(cmp.Compare(a.ServiceID, b.ServiceID), cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.ID, b.ID))
	})
	return list
}

func taskStats(tasks []*task) []api.TaskStats {
	out := make([]api.TaskStats, 0, len(tasks))
	for _, t := range tasks {
		out = append(out, api.TaskStats{ID: t.ID, NodeID: t.NodeID, Slot: t.Slot, Usage: t.usage})
	}
	return out
}
