package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/integration/bench/report"
	"github.com/meshswarm/meshswarm/integration/bench/subject"
)

// column is a way through the swarm in a matrix. It is measured directly, and relayed.
type column struct {
	name string
	way  func(context.Context, *pair) harness.Way
}

// matrixRow is a row of a matrix: one load, on the kernel's TCP and on each column.
type matrixRow struct {
	harness.Row
	load loads.Spec
}

func streams(o options, on route) job {
	var rows []matrixRow
	for _, kind := range []loads.Kind{loads.Download, loads.Upload} {
		rows = append(rows, matrixRow{
			harness.Row{ID: on.id() + "-" + string(kind), Title: fmt.Sprintf("%s: %s", on, kind), Unit: "Mbit/s",
				Scale: 1000},
			loads.Spec{Kind: kind, Warm: on.warm(o)},
		})
	}
	return matrix(o, job{route: on, engine: subject.Docker, section: "streams"}, rows, []column{
		{"task", func(_ context.Context, p *pair) harness.Way { return p.farVIP() }},
		{"port", func(_ context.Context, p *pair) harness.Way { return p.farPort() }},
		{"site", func(ctx context.Context, p *pair) harness.Way { return p.site(ctx) }},
	})
}

func copies(o options, on route) job {
	size := on.copySize()
	if o.short {
		size /= 16
	}
	var columns []column
	for _, c := range []struct {
		name string
		copy func(s *subject.Swarm, ctx context.Context, from, to string, size int64) (time.Duration, error)
	}{{"image", (*subject.Swarm).CopyImage}, {"volume", (*subject.Swarm).MoveVolume}} {
		for _, d := range [][3]string{{"up", "one", "two"}, {"down", "two", "one"}} {
			columns = append(columns, column{c.name + " " + d[0], func(_ context.Context, p *pair) harness.Way {
				return harness.Way{Do: func(ctx context.Context, load loads.Spec) (loads.Result, error) {
					took, err := c.copy(p.swarm, ctx, d[1], d[2], load.Size)
					return loads.Result{Value: took.Seconds()}, err
				}}
			}})
		}
	}
	return matrix(o, job{route: on, engine: subject.Builtin, section: "copies"}, []matrixRow{{
		harness.Row{ID: on.id(), Title: fmt.Sprintf("%s: %.2g MB", on, float64(size)/1e6), Unit: "s", Less: true},
		loads.Spec{Kind: loads.Fetch, Size: size, Warm: on.warm(o)},
	}}, columns)
}

// copySize returns the bytes that the slowest sender, Reno, moves in about four seconds: by the formula of Mathis and
// others (1997), 1.22 segments per round trip, divided by the root of the loss.
func (r route) copySize() int64 {
	const segment, seconds, most = 1400, 4, 24e6
	return int64(min(most, seconds*1.22*segment/r.RTT.Seconds()/math.Sqrt(r.Loss/100)))
}

// matrix completes a job that measures the selected cells of some rows: first with UDP, then without.
func matrix(o options, j job, rows []matrixRow, columns []column) job {
	paths := []string{"direct", "relayed"}
	id := func(row matrixRow, c column, path string) string {
		return strings.ReplaceAll(row.ID+" "+c.name+" "+path, " ", "-")
	}
	wanted := func(row matrixRow, path string) []column {
		return slices.DeleteFunc(slices.Clone(columns), func(c column) bool {
			return !o.selects(j.section, id(row, c, path))
		})
	}
	rows = slices.DeleteFunc(rows, func(row matrixRow) bool {
		before := len(j.ids)
		for _, path := range paths {
			for _, c := range wanted(row, path) {
				j.ids = append(j.ids, id(row, c, path))
			}
		}
		return len(j.ids) == before
	})
	j.run = func(ctx context.Context, r *runner, all pairs) ([]report.Row, error) {
		results := make([]report.Row, len(rows))
		for _, path := range paths {
			for i, row := range rows {
				var ways []harness.Way
				if path == "direct" {
					ways = append(ways, all[0].kernel())
				}
				for _, c := range wanted(row, path) {
					ways = append(ways, all.ready(ctx, c, path)...)
				}
				r.say("%s/%s, %s", j.section, row.ID, path)
				trial := harness.Trial{Load: row.load, Ways: ways, Rows: []harness.Row{row.Row}}
				got, err := all[0].hosts.Bed.Run(ctx, trial, harness.Pace{Rounds: 1, For: o.lineEach, Log: r.say})
				if err != nil {
					return nil, err
				}
				got[0].Series = append(results[i].Series, got[0].Series...)
				results[i] = got[0]
			}
			for _, p := range all {
				p.hosts.Line.BlockUDP()
			}
		}
		return results, nil
	}
	return j
}

// ready returns a column's way through each pair, once it works: a new site and a change of the path take some time.
func (all pairs) ready(ctx context.Context, c column, path string) []harness.Way {
	return all.ways(func(p *pair) harness.Way {
		w := c.way(ctx, p)
		w.Name = c.name
		if path != "direct" {
			w.Name += ", " + path
		}
		if p.name == beforeName {
			w.Name += ", before"
		}
		return p.hosts.Bed.Await(ctx, w)
	})
}
