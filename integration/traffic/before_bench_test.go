package traffic

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

var earlierBinary = flag.String("before", "", "BenchmarkSitesAgainstBefore: the absolute path of another meshswarm")

// leastOfBefore is the share of the other binary's rate that counts as no slower.
const leastOfBefore = 0.95

// BenchmarkSitesAgainstBefore shows whether a change makes sites slower. Two swarms, one of them with the binary of
// -before, take turns under the loads of BenchmarkSitesAgainstCaddy.
func BenchmarkSitesAgainstBefore(b *testing.B) {
	if *earlierBinary == "" {
		skiptest.Elsewhere(b, "it runs only with -before PATH")
	}
	skiptest.Program(b, "wrk", "wrk")
	skiptest.Program(b, "h2load", "nghttp2-client")

	dir := peerDirectory(b)
	now, before := lab.NewMachines(b, 2), lab.NewMachines(b, 2)
	before.Binary = *earlierBinary
	for _, m := range []*lab.Machines{now, before} {
		startSites(m, dir)
	}

	rows := []struct {
		name, url string
		rate      func(*testing.B, *lab.Machines, string) float64
		ratios    []float64
	}{
		{name: "HTTP/2, 16 connections with 4 streams each", url: "https://localhost/near", rate: h2loadRate},
		{name: "HTTP/1.1, 64 connections", url: "https://localhost/near", rate: wrkRate(64)},
		{name: "HTTP/1.1, one client", url: "https://localhost/near", rate: wrkRate(1)},
		{name: "HTTP/1.1, 64 connections, the fallback", url: "https://localhost/slow", rate: wrkRate(64)},
		{name: "HTTP/1.1, 64 connections, task on another node", url: "https://localhost/away", rate: wrkRate(64)},
	}
	for _, r := range rows {
		awaitOnMachine(b, now, r.url)
		awaitOnMachine(b, before, r.url)
	}

	for b.Loop() {
		for i := range rows {
			r := &rows[i]
			first, second := r.rate(b, now, r.url), r.rate(b, before, r.url)
			third, fourth := r.rate(b, before, r.url), r.rate(b, now, r.url)
			r.ratios = append(r.ratios, first/second, fourth/third)
		}
	}

	for _, r := range rows {
		ratio := lab.Median(r.ratios)
		fmt.Printf("%s: %.2f (%.2f to %.2f) times before\n", r.name, ratio, slices.Min(r.ratios), slices.Max(r.ratios))
		if ratio < leastOfBefore {
			b.Errorf("%s: slower than %v times before", r.name, leastOfBefore)
		}
	}
}
