package main

import (
	"fmt"
	"time"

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

// metric is a trial whose ways are only started if it is selected. On is what it runs on.
type metric[On any] struct {
	load loads.Spec
	ways func(On) []harness.Way
	rows []harness.Row
}

func row(id, title, unit string, claims ...report.Claim) []harness.Row {
	return []harness.Row{{ID: id, Title: title, Unit: unit, Claims: claims}}
}

// longRows are the metrics, by their first row, that are measured for options.longEach.
var longRows = []string{"vip", "vip-p50", "host-in", "host-out"}

// latency returns the two rows of an Echo.
func latency(id, title string, p50, p99 report.Claim) []harness.Row {
	return []harness.Row{
		{ID: id + "-p50", Title: title + ", p50", Unit: "µs", Less: true, Claims: []report.Claim{p50}},
		{ID: id + "-p99", Title: title + ", p99", Unit: "µs", Less: true, P99: true, Claims: []report.Claim{p99}},
	}
}

// onNode returns the metrics whose packets stay on a host.
func onNode() []metric[*wired] {
	bridge := func(w *wired) []harness.Way { return w.ways((*pair).nearVIP, w.bridge()) }
	return []metric[*wired]{
		{loads.Spec{Kind: loads.Upload}, bridge,
			row("vip", "task → VIP → task, same node, 1 stream", "Gbit/s", ratio(peers.BridgeName, 0.75, 0.9))},
		{loads.Spec{Kind: loads.Connect, Streams: 8},
			func(w *wired) []harness.Way { return w.ways((*pair).nearVIP, w.dnat()) },
			row("connect", "new connections through a VIP, same node", "1/s", ratio(peers.DNATName, 0.5, 0.9))},
		{loads.Spec{Kind: loads.Echo}, bridge,
			latency("vip", "1 byte there and back through a VIP, same node", added(peers.BridgeName, 40, 20),
				added(peers.BridgeName, 200, 80))},
		{loads.Spec{Kind: loads.DNS, Streams: 16, Name: "near"},
			func(w *wired) []harness.Way { return w.ways((*pair).dns, w.coredns()) },
			row("dns", "service DNS, questions from inside a task", "1/s",
				report.Claim{Against: peers.CoreDNSName, Relation: report.RatioPerCPU, Must: 2, Aim: 10})},
	}
}

const stallNote = `What a container sends through pasta sometimes stalls until a retransmission timeout. So pasta's
result in "from the task" and "task → outside" is the median of the periods of 20 ms in which data arrived. All other
results include their stalls.`

// unstalled leaves a way's stalls out, because a ratio that is won by them shows nothing. See stallNote.
func unstalled(w harness.Way) harness.Way {
	w.SkipStalls = true
	return w
}

// overWire returns the metrics whose packets cross the wire.
func overWire() []metric[*wired] {
	up, down := loads.Spec{Kind: loads.Upload}, loads.Spec{Kind: loads.Download}
	mesh := func(w *wired) []harness.Way { return w.ways((*pair).farVIP, w.wireguard(), w.vxlan()) }
	in := func(w *wired) []harness.Way {
		return w.ways((*pair).nearPort, w.pasta().In, w.kit().In, w.slirp().In, w.tap().In)
	}
	out := func(w *wired) []harness.Way {
		return w.ways((*pair).nearPort, unstalled(w.pasta().In), w.kit().In, w.slirp().In, w.tap().In)
	}
	// The wire itself is the most that any forwarder can reach.
	hostIn := func(w *wired) []harness.Way {
		return w.ways((*pair).hostPort, w.pasta().In, w.kit().In, w.pairs[0].hosts.Wire())
	}
	hostOut := func(w *wired) []harness.Way {
		return w.ways((*pair).hostPort, unstalled(w.pasta().In), w.kit().In, w.pairs[0].hosts.Wire())
	}
	hostMode := ratio(peers.PastaName, 1.2, 1.5)
	egress := func(w *wired) []harness.Way {
		return w.ways((*pair).outside, unstalled(w.pasta().Out), w.slirp().Out, w.tap().Out)
	}
	listed := func(w *wired) []harness.Way { return []harness.Way{w.listed(), w.pairs[0].outside()} }
	web := func(w *wired) []harness.Way { return w.ways((*pair).nearPort, w.pasta().In, w.kit().In) }
	far := func(w *wired) []harness.Way { return w.ways((*pair).farPort, named(tasksName, w.pairs[0].farVIP())) }
	tunnel := []report.Claim{ratio(peers.WGName, 2, 3), ratio(peers.VXLANName, 0.5, 1)}
	published := []report.Claim{ratio(peers.PastaName, 1, 1.5), ratio(peers.KitName, 0.8, 1),
		ratio(peers.SlirpName, 2, 4), ratio(peers.TapName, 2, 4)}
	return []metric[*wired]{
		{up, mesh, row("mesh", "task → VIP → task, two nodes, 1 stream", "Gbit/s", tunnel...)},
		{loads.Spec{Kind: loads.Upload, Streams: 16}, mesh,
			row("mesh16", "task → VIP → task, two nodes, 16 streams", "Gbit/s", tunnel...)},
		{up, in, row("published-in", "published port → local task, to the task", "Gbit/s", published...)},
		{down, out, row("published-out", "published port → local task, from the task", "Gbit/s", published...)},
		{up, hostIn, row("host-in", "host-mode port, to the task", "Gbit/s", hostMode)},
		{down, hostOut, row("host-out", "host-mode port, from the task", "Gbit/s", hostMode)},
		{up, far, row("published-far-in", "port of node one → task on node two, to the task", "Gbit/s",
			ratio(tasksName, 0.7, 0.95))},
		{down, far, row("published-far-out", "port of node one → task on node two, from the task", "Gbit/s",
			ratio(tasksName, 0.7, 0.95))},
		{loads.Spec{Kind: loads.Fresh, Streams: 16}, web,
			row("http-new", "published port → local task, HTTP requests on new connections", "1/s")},
		{loads.Spec{Kind: loads.Kept, Streams: 16}, web,
			row("http-kept", "published port → local task, HTTP requests on 16 kept connections", "1/s")},
		{up, egress,
			row("egress", "task → outside", "Gbit/s", ratio(peers.PastaName, 1, 1.5), ratio(peers.SlirpName, 2, 4))},
		{up, listed, row("egress-list", "task with an egress list → outside", "Gbit/s", ratio(oursName, 0.95, 1))},
		{loads.Spec{Kind: loads.Fresh, Streams: 16}, listed,
			row("egress-list-new", "the same, HTTP requests on new connections", "1/s", ratio(oursName, 0.95, 1))},
		{loads.Spec{Kind: loads.Echo},
			func(w *wired) []harness.Way { return w.ways((*pair).farVIP, w.pairs[0].hosts.Wire(), w.wireguard()) },
			latency("mesh", "1 byte there and back through a VIP, two nodes", added(peers.WireName, 120, 60),
				added(peers.WireName, 500, 200))},
		{loads.Spec{Kind: loads.Datagrams}, mesh,
			row("udp", "UDP, 1,200 bytes, less than 0.1 % lost, two nodes", "Gbit/s", ratio(peers.VXLANName, 0.6, 1))},
	}
}

// overLine returns the metrics with goals on a route. Most routes have none.
func overLine(r route) []metric[pairs] {
	must, ok := map[float64]float64{0: 0.9, 0.1: 0.8}[r.Loss]
	if !ok || r.RTT != 30*time.Millisecond {
		return nil
	}
	ways := func(all pairs) []harness.Way {
		return all.ways((*pair).farPort, named(tasksName, all[0].farVIP()), all[0].kernel())
	}
	stream := func(kind loads.Kind) metric[pairs] {
		rows := row(r.id()+"-"+string(kind), fmt.Sprintf("%s: %s", r, kind), "Mbit/s", ratio(tasksName, must, 1))
		rows[0].Scale = 1000
		return metric[pairs]{loads.Spec{Kind: kind}, ways, rows}
	}
	metrics := []metric[pairs]{stream(loads.Download), stream(loads.Upload)}
	if r.Loss == 0 {
		rows := row(r.id()+"-first-byte", fmt.Sprintf("%s: first byte of a new connection", r), "ms",
			report.Claim{Relation: report.Limit, Must: 75, Aim: 65})
		rows[0].Less = true
		metrics = append(metrics, metric[pairs]{loads.Spec{Kind: loads.FirstByte}, ways, rows})
	}
	return metrics
}
