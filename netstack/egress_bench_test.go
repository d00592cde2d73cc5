package netstack

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/netstack/firewall"
)

// BenchmarkEgressList measures tasks with and without a list in turn, and reports how much more processor time a list
// takes: the median of the rounds' ratios. The task "none" has the filter that each task has, and "base" has not even
// that.
func BenchmarkEgressList(b *testing.B) {
	const server, perRound = "203.0.113.9:443", 200
	names := []string{"base", "none", "public", "name"}
	lists := map[string]string{"public": "public", "name": "10.0.0.0/8:5432,*.example.org,*.example.net:443"}
	n := publishingNode(b, node1, loopback, newFakeEgress(b))
	n.set(vipTables())
	w := firewall.New(slog.New(slog.DiscardHandler))
	loads := map[string][]func(){}
	for i, name := range names {
		at := netip.AddrFrom4([4]byte{10, 0, 16, byte(100 + i)})
		k := newKernelTask(b, TUN, at)
		cfg := LinkConfig{TaskID: name, NetworkID: "a", Addrs: []netip.Addr{at}, Kind: TUN, File: k.file}
		if name != "base" {
			cfg.Egress = w.Open(firewall.Task{List: egressList(lists[name])})
			for j := range 2000 {
				cfg.Egress.Learn("store.example.net", addrs(fmt.Sprintf("2001:db8::%x", j)))
			}
			cfg.Egress.Learn("api.example.net", addrs("203.0.113.9"))
		}
		if _, err := n.Attach(cfg); err != nil {
			b.Fatal(err)
		}
		var udp net.Conn
		var err error
		k.in(func() { udp, err = net.Dial("udp", server) })
		if err != nil {
			b.Fatal(err)
		}
		defer udp.Close()
		kept := k.dial(b, server)
		defer kept.Close()
		loads["datagram"] = append(loads["datagram"], func() { mustEcho(b, udp, 1) })
		loads["stream"] = append(loads["stream"], func() { mustEcho(b, kept, 32<<10) })
		loads["connection"] = append(loads["connection"], func() {
			c := k.dial(b, server)
			mustEcho(b, c, 1)
			_ = c.SetLinger(0)
			_ = c.Close()
		})
	}
	for _, kind := range []string{"stream", "connection", "datagram"} {
		b.Run(kind, func(b *testing.B) {
			ratios := make([][]float64, len(names))
			for round := 0; b.Loop(); round++ {
				used := make([]float64, len(names))
				for turn := range names {
					i := (turn + round) % len(names)
					used[i] = processorTimeOf(perRound, loads[kind][i])
				}
				for i := range names {
					ratios[i] = append(ratios[i], used[i]/used[0])
				}
			}
			for i, name := range names[1:] {
				slices.Sort(ratios[i+1])
				b.ReportMetric(ratios[i+1][len(ratios[i+1])/2], name+"/base")
			}
		})
	}
}

func mustEcho(b *testing.B, c net.Conn, size int) {
	if _, err := roundTrip(c, size); err != nil {
		b.Fatal(err)
	}
}

// processorTimeOf returns the seconds that this process uses for some calls of a function.
func processorTimeOf(calls int, f func()) float64 {
	used := func() time.Duration {
		var r syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
		return time.Duration(r.Utime.Nano() + r.Stime.Nano())
	}
	before := used()
	for range calls {
		f()
	}
	return (used() - before).Seconds()
}
