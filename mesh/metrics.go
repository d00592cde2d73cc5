package mesh

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// registerMetrics registers metrics that are read from the mesh when they are collected.
func registerMetrics(m *Mesh, r prometheus.Registerer) {
	if r == nil {
		return
	}
	counter := func(name, help string, c *atomic.Uint64) {
		r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return float64(c.Load()) }))
	}
	counter("meshswarm_mesh_sent_packets", "Datagrams sent to peers.", &m.filter.sent)
	counter("meshswarm_mesh_unreachable_packets", "Packets dropped because their peer has no session.",
		&m.filter.dropped)
	counter("meshswarm_mesh_relayed_packets", "Datagrams sent to peers through a manager's relay.", &m.pathNet.relayed)
	counter("meshswarm_mesh_way_changes", "Changes of the path to a peer.", &m.pathNet.changes)
	peers := func(name, help string, relayed bool) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() (n float64) {
			for _, p := range m.Peers() {
				if (p.Relay != "") == relayed && !p.Silent && time.Since(p.LastHandshake) < maxSessionAge {
					n++
				}
			}
			return n
		})
	}
	r.MustRegister(
		prometheus.NewGaugeFunc(
			prometheus.GaugeOpts{Name: "meshswarm_mesh_peers_count", Help: "Peers."},
			func() float64 {
				m.mu.Lock()
				defer m.mu.Unlock()
				return float64(len(m.peers))
			},
		),
		peers("meshswarm_mesh_direct_peers_count", "Peers that are reached by UDP.", false),
		peers("meshswarm_mesh_relayed_peers_count", "Peers that are reached through a manager's relay.", true),
		prometheus.NewGaugeFunc(
			prometheus.GaugeOpts{
				Name: "meshswarm_mesh_down_peers_count",
				Help: "Peers without a session, or that do not answer.",
			},
			func() float64 { return float64(m.filter.down.Load()) }),
	)
}
