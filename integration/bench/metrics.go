package main

import (
	"slices"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/integration/bench/peers"
	"github.com/meshswarm/meshswarm/integration/bench/report"
)

func ratio(against string, must, aim float64) report.Claim {
	return report.Claim{Against: against, Relation: report.Ratio, Must: must, Aim: aim}
}

func added(against string, must, aim float64) report.Claim {
	return report.Claim{Against: against, Relation: report.Added, Must: must, Aim: aim}
}

// onNode returns the metrics whose packets stay on a host.
func (b *built) onNode() []harness.Trial {
	near := ours(b.client.Space, b.near.VIP, loads.Port)
	dns := ours(b.client.Space, "127.0.0.11", 53)
	dns.Server = b.swarm.Agents[0]
	return []harness.Trial{
		{
			Load: loads.Spec{Kind: loads.Upload},
			Ways: []harness.Way{near, b.veth},
			Rows: []harness.Row{{ID: "vip", Title: "task → VIP → task, same node, 1 stream", Unit: "Gbit/s",
				Claims: []report.Claim{ratio(peers.VethName, 0.55, 0.9)}}},
		},
		{
			Load: loads.Spec{Kind: loads.Connect, Streams: 8},
			Ways: []harness.Way{near, b.dnat},
			Rows: []harness.Row{{ID: "connect", Title: "new connections through a VIP, same node", Unit: "1/s",
				Claims: []report.Claim{ratio(peers.DNATName, 0.5, 0.9)}}},
		},
		{
			Load: loads.Spec{Kind: loads.Echo},
			Ways: []harness.Way{near, b.veth},
			Rows: latency("vip", "1 byte there and back through a VIP, same node", added(peers.VethName, 40, 20),
				added(peers.VethName, 200, 80)),
		},
		{
			Load: loads.Spec{Kind: loads.DNS, Streams: 16, Name: "near"},
			Ways: []harness.Way{dns, b.coredns},
			Rows: []harness.Row{{ID: "dns", Title: "service DNS, questions from inside a task", Unit: "1/s",
				Claims: []report.Claim{
					{Against: peers.CoreDNSName, Relation: report.RatioPerCPU, Must: 2, Aim: 10},
				}}},
		},
	}
}

// latency returns the two rows of an Echo.
func latency(id, title string, p50, p99 report.Claim) []harness.Row {
	return []harness.Row{
		{ID: id + "-p50", Title: title + ", p50", Unit: "µs", Less: true, Claims: []report.Claim{p50}},
		{ID: id + "-p99", Title: title + ", p99", Unit: "µs", Less: true, P99: true, Claims: []report.Claim{p99}},
	}
}

// overWire returns the metrics whose packets cross the wire.
func (b *built) overWire() []harness.Trial {
	far := ours(b.client.Space, b.far.VIP, loads.Port)
	two := []harness.Way{far, b.wireguard, b.vxlan}
	claims := []report.Claim{ratio(peers.WGName, 0.95, 1.3), ratio(peers.VXLANName, 0.5, 1)}
	in, out := []harness.Way{ours(b.hosts.Two, peers.AddrOne, portNear)},
		[]harness.Way{ours(b.client.Space, peers.AddrTwo, loads.Port)}
	for _, r := range b.rootless {
		in = append(in, r.In)
		if r.Out.Client != "" || r.Out.Missing != "" && r.In.Name != peers.KitName {
			out = append(out, r.Out)
		}
	}
	published := []report.Claim{ratio(peers.PastaName, 1, 1.5), ratio(peers.SlirpName, 2, 4),
		ratio(peers.TapName, 2, 4)}
	// Node one publishes a task on node two. The client is a process of node one itself, so that packets cross the wire
	// once, as between tasks.
	across := ours(b.hosts.One, peers.AddrOne, portFar)
	path := far
	path.Name = "meshswarm, task to task"
	return []harness.Trial{
		{
			Load: loads.Spec{Kind: loads.Upload}, Ways: two,
			Rows: []harness.Row{{ID: "mesh", Title: "task → VIP → task, two nodes, 1 stream", Unit: "Gbit/s",
				Claims: claims}},
		},
		{
			Load: loads.Spec{Kind: loads.Upload, Streams: 16}, Ways: two,
			Rows: []harness.Row{{ID: "mesh16", Title: "task → VIP → task, two nodes, 16 streams", Unit: "Gbit/s",
				Claims: slices.Clone(claims)}},
		},
		{
			Load: loads.Spec{Kind: loads.Upload}, Ways: in,
			Rows: []harness.Row{{ID: "published-in", Title: "published port → local task, to the task", Unit: "Gbit/s",
				Claims: published}},
		},
		{
			Load: loads.Spec{Kind: loads.Download}, Ways: in,
			Rows: []harness.Row{{ID: "published-out", Title: "published port → local task, from the task",
				Unit: "Gbit/s", Claims: slices.Clone(published)}},
		},
		{
			Load: loads.Spec{Kind: loads.Upload}, Ways: []harness.Way{across, path},
			Rows: []harness.Row{{ID: "published-far", Title: "published port of node one → task on node two",
				Unit: "Gbit/s", Claims: []report.Claim{ratio(path.Name, 0.7, 0.95)}}},
		},
		{
			Load: loads.Spec{Kind: loads.Upload}, Ways: out,
			Rows: []harness.Row{{ID: "egress", Title: "task → outside", Unit: "Gbit/s",
				Claims: []report.Claim{ratio(peers.PastaName, 1, 1.5), ratio(peers.SlirpName, 2, 4)}}},
		},
		{
			Load: loads.Spec{Kind: loads.Echo}, Ways: []harness.Way{far, b.hosts.Wire(), b.wireguard},
			Rows: latency("mesh", "1 byte there and back through a VIP, two nodes", added(peers.WireName, 120, 60),
				added(peers.WireName, 500, 200)),
		},
		{
			Load: loads.Spec{Kind: loads.Datagrams}, Ways: []harness.Way{far, b.vxlan, b.wireguard},
			Rows: []harness.Row{{ID: "udp", Title: "UDP, 1,200 bytes, less than 0.1 % lost, two nodes", Unit: "Gbit/s",
				Claims: []report.Claim{ratio(peers.VXLANName, 0.6, 1)}}},
		},
	}
}
