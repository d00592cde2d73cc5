package netstack

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// dropReason is why a packet was dropped.
type dropReason int

const (
	dropMalformed   dropReason = iota // not a valid packet
	dropSource                        // the source is not an address of the sender
	dropNoNetwork                     // the tables do not have the link's network
	dropIsolation                     // the destination is in another network
	dropNoRoute                       // no task has the address
	dropNotRoutable                   // multicast, link-local, loopback
	dropInternal                      // the destination is outside, the network internal
	dropNoMesh                        // the mesh does not run
	dropTooBig                        // the path to the node carries no such packet, and it must not be fragmented
	dropNoBuffer                      // too many buffers are in use
	dropWrite                         // the link's device did not accept it
	dropUnreadable                    // the kernel could not pass it to the link
	dropFlows                         // the flow table is full
	dropNoFlow                        // a fragment or an ICMP error that belongs to no flow
	dropFenced                        // the task is fenced (Config.Fenced)
	dropOptions                       // it is for the stack, and has IP options
	dropReasons
)

// dropNames are the values of the metric's label. dropNoMesh is called mesh_full, because that name was released.
var dropNames = [dropReasons]string{
	"malformed", "source", "no_network", "isolation", "no_route", "not_routable", "internal",
	"mesh_full", "too_big", "no_buffer", "write", "unreadable", "flows_full", "no_flow", "fenced", "options",
}

// fabricMetrics counts packets. The packet path only updates atomics, which are read when metrics are collected.
type fabricMetrics struct {
	drops                                  [dropReasons]atomic.Uint64
	fromLinks, toLinks, fromStack, toStack atomic.Uint64 // bytes
	fromMesh, toMesh                       atomic.Uint64 // bytes
	fromMeshPackets, toMeshPackets, resets atomic.Uint64
	failedLinks                            atomic.Uint64
}

func newFabricMetrics(f *fabric) *fabricMetrics {
	m := &fabricMetrics{}
	r := f.cfg.Registry
	if r == nil {
		return m
	}
	for i, name := range dropNames {
		register(r, "meshswarm_netstack_dropped_packets", "Packets dropped by the fabric.",
			prometheus.Labels{"reason": name}, &m.drops[i])
	}
	for port, c := range map[string]*atomic.Uint64{"link": &m.fromLinks, "stack": &m.fromStack, "mesh": &m.fromMesh} {
		register(r, "meshswarm_netstack_received_bytes", "IP bytes that came from a port of the fabric.",
			prometheus.Labels{"port": port}, c)
	}
	for port, c := range map[string]*atomic.Uint64{"link": &m.toLinks, "stack": &m.toStack, "mesh": &m.toMesh} {
		register(r, "meshswarm_netstack_sent_bytes", "IP bytes that went to a port of the fabric.",
			prometheus.Labels{"port": port}, c)
	}
	register(r, "meshswarm_netstack_reset_flows", "Flows that ended because their backend was gone.", nil, &m.resets)
	register(r, "meshswarm_netstack_failed_links", "Tasks' networks that ended because their device could not be read.",
		nil, &m.failedLinks)
	r.MustRegister(
		supportCollector{f},
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "meshswarm_netstack_flows_count", Help: "Flows to VIPs."},
			func() float64 { return float64(f.flows.count.Load()) }),
		prometheus.NewGaugeFunc(
			prometheus.GaugeOpts{Name: "meshswarm_netstack_links_count", Help: "Addresses of local tasks."},
			func() float64 { return float64(len(*f.local.Load())) }),
		prometheus.NewGaugeFunc(
			prometheus.GaugeOpts{
				Name: "meshswarm_netstack_buffers_bytes",
				Help: "Buffers of packets that are under way in this process.",
			},
			func() float64 { return float64(packet.BufferBytes()) },
		),
	)
	return m
}

func register(r prometheus.Registerer, name, help string, labels prometheus.Labels, c *atomic.Uint64) {
	r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help, ConstLabels: labels},
		func() float64 { return float64(c.Load()) }))
}
