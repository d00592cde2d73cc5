package subject

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/integration/bench/report"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Held is the output of a client when its idle connections are open.
const Held = "held"

// Scale is the number of objects whose memory is measured: enough to stand out from the normal fluctuation of a
// process.
type Scale struct{ Flows, Published, Ports, Peers int }

// MemoryWays are the ways of the idle connections, which end on node two.
type MemoryWays struct{ VIP, Published harness.Way }

// Memory measures node two, a worker: its memory when it is idle, and how much more it needs per object of each kind.
// The node must not have worked yet, because it would use the memory from that again. A figure counts when
// it has not fallen for the time settle.
func (s *Swarm) Memory(ctx context.Context, ways MemoryWays, n Scale, settle time.Duration) ([]report.Row, error) {
	pid := s.Agents[1]
	idle, err := settled(ctx, pid, settle)
	if err != nil {
		return nil, err
	}
	out, err := s.bed.Output(s.bed.Command(ctx, "", s.bed.Self, "peers", strconv.Itoa(n.Peers)))
	if err != nil {
		return nil, err
	}
	peer, err := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
	if err != nil {
		return nil, err
	}
	flow, err := s.holding(ctx, pid, ways.VIP, n.Flows, settle)
	if err != nil {
		return nil, err
	}
	published, err := s.holding(ctx, pid, ways.Published, n.Published, settle)
	if err != nil {
		return nil, err
	}
	port, err := s.publishing(ctx, pid, n.Ports, settle)
	if err != nil {
		return nil, err
	}
	return []report.Row{
		limit("memory-agent", "memory of an idle agent", "MiB", idle/1024, 40, 16),
		limit("memory-peer", fmt.Sprintf("memory for a WireGuard peer, of %d", n.Peers), "KiB", peer, 32, 6),
		limit("memory-flow", fmt.Sprintf("memory for an idle TCP flow through a VIP, of %d", n.Flows), "KiB", flow, 1,
			0.3),
		limit("memory-published", fmt.Sprintf("memory for an idle TCP flow through a published port, of %d",
			n.Published), "KiB", published, 24, 3),
		limit("memory-port", fmt.Sprintf("memory for a published port, of %d", n.Ports), "KiB", port, 16, 2),
	}, nil
}

func limit(id, title, unit string, value, must, aim float64) report.Row {
	return report.Row{
		ID: id, Title: title, Unit: unit, Less: true,
		Series: []report.Series{{Name: "meshswarm", Values: []float64{value}}},
		Claims: []report.Claim{{Relation: report.Limit, Must: must, Aim: aim}},
	}
}

// settled waits until a process has returned no memory for the time settle, and returns what it has, in KiB.
func settled(ctx context.Context, pid int, settle time.Duration) (float64, error) {
	lowest, since := 0.0, time.Now()
	for {
		now, err := harness.Resident(pid)
		if err != nil {
			return 0, err
		}
		if lowest == 0 || now < lowest*0.99 {
			lowest, since = now, time.Now()
		}
		if time.Since(since) > settle {
			return now, nil
		}
		if err := ctxtime.Sleep(ctx, 100*time.Millisecond); err != nil {
			return 0, err
		}
	}
}

// holding returns the additional memory for each of n idle connections, in KiB.
func (s *Swarm) holding(ctx context.Context, pid int, w harness.Way, n int, settle time.Duration) (float64, error) {
	before, err := settled(ctx, pid, settle)
	if err != nil {
		return 0, err
	}
	spec, err := json.Marshal(loads.Spec{Kind: loads.Hold, Addr: w.Addr, Streams: n})
	if err != nil {
		return 0, err
	}
	p, err := s.bed.Start(w.Client, "hold", s.bed.Self, "hold", string(spec))
	if err != nil {
		return 0, err
	}
	err = p.Await(ctx, 2*time.Minute, func() error {
		text, err := os.ReadFile(p.Log)
		if err == nil && !strings.Contains(string(text), Held) {
			err = fmt.Errorf("%d connections are not open yet", n)
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	after, err := settled(ctx, pid, settle)
	if err != nil {
		return 0, err
	}
	return (after - before) / float64(n), p.Stop()
}

// publishing returns the additional memory for each of n published ports, in KiB.
func (s *Swarm) publishing(ctx context.Context, pid, n int, settle time.Duration) (float64, error) {
	before, err := settled(ctx, pid, settle)
	if err != nil {
		return 0, err
	}
	const first = 20000
	ports := map[uint32]uint32{}
	for i := range uint32(n) {
		ports[first+i] = first + i
	}
	t, err := s.Run(ctx, "ports", "two", ports)
	if err != nil {
		return 0, err
	}
	last := fmt.Sprintf("test $(ss -Hltn 'sport >= %d and sport < %d' | wc -l) = %d", first, first+n, n)
	if err := s.nodes[1].Await(ctx, startLimit, func() error { return s.bed.Sh(ctx, s.two, last) }); err != nil {
		return 0, err
	}
	after, err := settled(ctx, pid, settle)
	if err != nil {
		return 0, err
	}
	return (after - before) / float64(n), s.Remove(ctx, t)
}
