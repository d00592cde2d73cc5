package netstack

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/meshswarm/meshswarm/internal/budget"
)

// proxyMetrics counts connections and queries that end in this node.
type proxyMetrics struct {
	dns       *prometheus.CounterVec // by result
	published *prometheus.CounterVec // by protocol and result
	egress    *prometheus.CounterVec // by protocol and result
	conns     *prometheus.GaugeVec   // by kind
	nearDials *prometheus.CounterVec // by path
	evictions *prometheus.CounterVec // by kind
	overflows prometheus.Counter
}

func newProxyMetrics(reg prometheus.Registerer) *proxyMetrics {
	f := promauto.With(reg)
	return &proxyMetrics{
		dns: f.NewCounterVec(prometheus.CounterOpts{
			Name: "meshswarm_netstack_dns_queries_total",
			Help: "DNS questions of tasks by result: local, forwarded, withheld, busy, failed.",
		}, []string{"result"}),
		published: f.NewCounterVec(prometheus.CounterOpts{
			Name: "meshswarm_netstack_published_total",
			Help: "Clients of published ports by result: local, remote, none (no backend answered), limit; " +
				"and peer for clients of other nodes.",
		}, []string{"protocol", "result"}),
		egress: f.NewCounterVec(prometheus.CounterOpts{
			Name: "meshswarm_netstack_egress_total",
			Help: "Connections of tasks to the outside by result: ok, failed, denied, limit.",
		}, []string{"protocol", "result"}),
		nearDials: f.NewCounterVec(prometheus.CounterOpts{
			Name: "meshswarm_netstack_local_connections_total",
			Help: "Connections of sites and host-mode ports to tasks of this node, by path: kernel, stack.",
		}, []string{"path"}),
		conns: f.NewGaugeVec(prometheus.GaugeOpts{
			Name: "meshswarm_netstack_proxied_flows_count",
			Help: "Flows that end in this node now, by kind: published, peer, egress.",
		}, []string{"kind"}),
		evictions: f.NewCounterVec(prometheus.CounterOpts{
			Name: "meshswarm_netstack_evicted_udp_flows_total",
			Help: "UDP flows that were ended to make room for new ones, by kind: published, peer, egress.",
		}, []string{"kind"}),
		overflows: f.NewCounter(prometheus.CounterOpts{
			Name: "meshswarm_netstack_overflowed_datagrams_total",
			Help: "Datagrams from outside that the kernel dropped because the node's socket was full.",
		}),
	}
}

// evictionsOf returns udpFlows.evicted for a kind of flow.
func (m *proxyMetrics) evictionsOf(kind string) func(int) {
	counter := m.evictions.WithLabelValues(kind)
	return func(n int) { counter.Add(float64(n)) }
}

// countRefusals exports the totals of a budget.
func countRefusals(reg prometheus.Registerer, b *budget.Account) {
	for _, cause := range budget.Causes() {
		promauto.With(reg).NewCounterFunc(prometheus.CounterOpts{
			Name: "meshswarm_netstack_shortages_total",
			Help: "Refusals and drops for lack of room, by cause: memory, files, client, udp-flows, udp-burst, " +
				"attempts, ports.",
			ConstLabels: prometheus.Labels{"cause": string(cause)},
		}, func() float64 { return float64(b.Total(cause)) })
	}
}

// overflowed counts datagrams for a service that did not fit into a socket of the host.
func (p *proxy) overflowed(service string, n uint32) {
	p.metrics.overflows.Add(float64(n))
	p.budget.Drop(service, budget.UDPBurst, uint64(n))
}
