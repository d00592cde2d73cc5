package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/line"
	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/integration/bench/report"
	"github.com/meshswarm/meshswarm/integration/bench/subject"
)

// lineRate is the rate of all lines, in Mbit/s.
const lineRate = 100

// route is a line, and the congestion control of the kernels at its ends: the hosts' and the tasks'. The zero route is
// the wire.
type route struct {
	line.Shape
	congestion string
}

// routes returns all routes. A sample has only the first.
func routes(o options) (all []route) {
	for _, rtt := range []time.Duration{30 * time.Millisecond, 100 * time.Millisecond} {
		for _, loss := range []float64{0, 0.1, 1} {
			for _, congestion := range []string{"bbr", "cubic"} {
				all = append(all, route{line.Shape{RTT: rtt, Loss: loss, Rate: lineRate}, congestion})
			}
		}
	}
	if o.sample() {
		return all[:1]
	}
	return all
}

func (r route) id() string { return fmt.Sprintf("%v-%v-%s", r.RTT, r.Loss, r.congestion) }

func (r route) String() string {
	return fmt.Sprintf("%d ms, %v %%, %s", r.RTT.Milliseconds(), r.Loss, strings.ToUpper(r.congestion))
}

// warm is how long a stream runs before it is counted: slow start is over by then.
func (r route) warm(o options) time.Duration { return o.lineWarm + 20*r.RTT }

// job is a series of measurements on hosts of its own.
type job struct {
	route  route
	engine subject.Engine
	// section is the ID of the section that gets the rows, and ids are the names by which -only has selected them.
	section string
	ids     []string
	run     func(context.Context, *runner, pairs) ([]report.Row, error)
}

// jobs returns the jobs that -only selects.
func jobs(o options) (all []job) {
	for _, of := range []func(options, route) job{goals, streams, copies} {
		for _, r := range routes(o) {
			if j := of(o, r); len(j.ids) > 0 {
				all = append(all, j)
			}
		}
	}
	return all
}

// goals returns the job that measures the rows with goals on a route.
func goals(o options, on route) job {
	j, metrics := job{route: on, engine: subject.Docker, section: "line"}, selected(o, "line", overLine(on))
	for _, m := range metrics {
		j.ids = append(j.ids, m.rows[0].ID)
	}
	j.run = func(ctx context.Context, r *runner, all pairs) (rows []report.Row, err error) {
		for _, m := range metrics {
			r.say("line/%s", m.rows[0].ID)
			m.load.Warm = on.warm(o)
			pace := harness.Pace{Rounds: o.lineRounds, For: o.lineEach, Log: r.say}
			if m.load.Kind == loads.FirstByte {
				pace.For /= 4
			}
			got, err := all[0].hosts.Bed.Run(ctx, harness.Trial{Load: m.load, Ways: m.ways(all), Rows: m.rows}, pace)
			if err != nil {
				return nil, err
			}
			rows = append(rows, got...)
		}
		return rows, nil
	}
	return j
}

// lines measures everything that needs a line.
func (r *runner) lines(ctx context.Context) error {
	for _, s := range lineSections(r.options) {
		own := slices.DeleteFunc(jobs(r.options), func(j job) bool { return j.section != s.ID })
		busiest := 0.0
		for batch := range slices.Chunk(own, r.lanes) {
			rows, busy, err := r.sideBySide(ctx, batch)
			if err != nil {
				r.add(s)
				return err
			}
			s.Rows, busiest = append(s.Rows, rows...), max(busiest, busy)
		}
		s.Note += fmt.Sprintf("\nLines side by side: up to %d. The processors were %.0f %% busy in the busiest batch.",
			min(r.lanes, len(own)), 100*busiest)
		r.add(s)
	}
	return nil
}

func lineSections(o options) []report.Section {
	counted := fmt.Sprintf("A stream is counted at its receiver for %v, after %v and 20 round trips.", o.lineEach,
		o.lineWarm)
	return []report.Section{
		{ID: "line", Title: "Over a line: port of node one → task on node two",
			Note: fmt.Sprintf(lineNote, lineRate, o.lineRounds) + counted},
		{ID: "streams", Title: "Streams on all lines, Mbit/s", Matrix: true, Note: streamsNote + counted},
		{ID: "copies", Title: "Copies on all lines, seconds", Matrix: true, Note: copiesNote},
	}
}

const (
	lineNote = `A line has %d Mbit/s, and a queue of one bandwidth-delay product. Rows name its round-trip time, its
loss in each direction, and the congestion control of the hosts and tasks. The client is on host one. Rounds: %d.
`
	streamsNote = `One round, between host one and a task on node two: from a task, by a published port, and by a site
with HTTPS. Relayed: the line drops UDP, so the nodes use the relay of the manager, node one, over TCP.
`
	copiesNote = `One round with random data on the built-in engine, up to node two and down from it. Slower lines get
less data. An image counts from "service create" until the node has it, a volume for the whole of "volume move", and
kernel TCP from connecting to the last byte.`
)

// sideBySide runs jobs at the same time, after all their swarms have started. busy is the share of the machine's
// processor time that was used meanwhile.
func (r *runner) sideBySide(ctx context.Context, batch []job) (_ []report.Row, busy float64, err error) {
	r.say("%s: starting %d lines", batch[0].section, len(batch))
	beds := make([]*harness.Bed, len(batch))
	started := make([]pairs, len(batch))
	rows := make([][]report.Row, len(batch))
	each := func(do func(i int) error) error {
		var all errgroup.Group
		for i := range batch {
			all.Go(func() error { return do(i) })
		}
		return all.Wait()
	}
	for i := range beds {
		beds[i] = new(harness.Bed) // it only closes the pairs' own beds
	}
	defer func() { err = errors.Join(err, each(func(i int) error { return beds[i].Close() })) }()
	if err := each(func(i int) (err error) {
		started[i], err = startPairs(ctx, beds[i], r.options, batch[i].route, batch[i].engine)
		return err
	}); err != nil {
		return nil, 0, err
	}
	begin := time.Now()
	before, err := loads.Busy()
	if err != nil {
		return nil, 0, err
	}
	if err := each(func(i int) (err error) {
		rows[i], err = batch[i].run(ctx, r, started[i])
		return err
	}); err != nil {
		return nil, 0, err
	}
	after, err := loads.Busy()
	return slices.Concat(rows...), (after - before) / time.Since(begin).Seconds() / float64(runtime.NumCPU()), err
}
