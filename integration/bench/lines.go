package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/line"
	"github.com/meshswarm/meshswarm/integration/bench/report"
)

// lineRate is the rate of all lines, in Mbit/s.
const lineRate = 100

// route is a line, and the congestion control of the kernels at its ends: the hosts' and the tasks'.
type route struct {
	line.Shape
	congestion string
}

func routes() (all []route) {
	for _, congestion := range []string{"bbr", "cubic"} {
		for _, rtt := range []time.Duration{30 * time.Millisecond, 100 * time.Millisecond} {
			for _, loss := range []float64{0, 0.1, 1} {
				all = append(all, route{line.Shape{RTT: rtt, Loss: loss, Rate: lineRate}, congestion})
			}
		}
	}
	return all
}

func (r route) id() string { return fmt.Sprintf("%v-%v-%s", r.RTT, r.Loss, r.congestion) }

func (r route) String() string {
	return fmt.Sprintf("%d ms, %v %%, %s", r.RTT.Milliseconds(), r.Loss, strings.ToUpper(r.congestion))
}

// warm is how long a stream runs before it is counted: slow start is over by then.
func (r route) warm() time.Duration { return time.Second + 20*r.RTT }

// start starts the pairs of a route.
func (r route) start(ctx context.Context, bed *harness.Bed, o options) (pairs, error) {
	all, err := startPairs(ctx, bed, o, r.Shape)
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		err := p.hosts.Congestion(ctx, r.congestion, p.hosts.One, p.hosts.Two, p.client.Space, p.far.Space)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// lines measures the rows with goals on lines.
func (r *runner) lines(ctx context.Context) error {
	all := routes()
	rows := make([][]report.Row, len(all))
	lanes, ctx := errgroup.WithContext(ctx)
	lanes.SetLimit(r.lanes)
	for i, route := range all {
		metrics := selected(r.options, "line", overLine(route))
		if len(metrics) == 0 {
			continue
		}
		lanes.Go(func() (err error) {
			bed, err := harness.NewBed()
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, bed.Close()) }()
			pairs, err := route.start(ctx, bed, r.options)
			if err != nil {
				return err
			}
			for _, m := range metrics {
				r.say("line/%s", m.rows[0].ID)
				m.load.Warm = route.warm()
				pace := harness.Pace{Rounds: r.lineRounds, For: r.lineEach, Log: r.say}
				if m.rows[0].Less {
					pace.For /= 4
				}
				got, err := bed.Run(ctx, harness.Trial{Load: m.load, Ways: m.ways(pairs), Rows: m.rows}, pace)
				if err != nil {
					return err
				}
				rows[i] = append(rows[i], got...)
			}
			return nil
		})
	}
	err := lanes.Wait()
	r.add(report.Section{ID: "line", Title: "Over a line: port of node one → task on node two",
		Rows: slices.Concat(rows...),
		Note: fmt.Sprintf("%d Mbit/s; round-trip time, loss in each direction, and the kernels' congestion control. "+
			"%d rounds.\nA stream is counted at its receiver for %v, after a second and 20 round trips.",
			lineRate, r.lineRounds, r.lineEach)})
	return err
}
