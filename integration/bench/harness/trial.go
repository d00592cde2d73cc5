package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/integration/bench/report"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Way is a path of packets from a client to a server.
type Way struct {
	Name string
	// Client is where the client runs. Addr is the server's address for it, ip:port.
	Client Space
	Addr   string
	// Site is the host name, if the way is a web site.
	Site string
	// SkipStalls is that of loads.Spec, for this way alone.
	SkipStalls bool
	// Drain waits until nothing is left of the previous measurement. It may be nil.
	Drain func(context.Context) error
	// Do replaces the client, for a way that is not a connection.
	Do func(context.Context, loads.Spec) (loads.Result, error)
	// Server is the process whose processor time counts, for loads that measure only the server (loads.DNS).
	Server int
	// Missing is the reason why the way cannot be measured here.
	Missing string
}

// Trial compares ways with one load. The first way is ours.
type Trial struct {
	Load loads.Spec
	Ways []Way
	// Rows are the trial's rows in the report.
	Rows []Row
}

// Row is a figure of a trial.
type Row struct {
	ID, Title, Unit string
	// P99 selects that result of the load instead of its value.
	P99 bool
	// Scale multiplies the load's values, if it is not 0. Such a row has no values per processor second.
	Scale float64
	// Less means that less is better.
	Less   bool
	Claims []report.Claim
}

// Pace is how often and how long each way is measured.
type Pace struct {
	Rounds int
	For    time.Duration
	// Log gets a line for each measurement.
	Log func(format string, args ...any)
}

const tries = 3

// Run measures the ways in turn, forwards and backwards (A B B A …), after one round that is ignored. A load
// with its own time to warm up has no such round.
func (b *Bed) Run(ctx context.Context, t Trial, pace Pace) ([]report.Row, error) {
	rows := make([]report.Row, len(t.Rows))
	for i, r := range t.Rows {
		rows[i] = report.Row{ID: r.ID, Title: r.Title, Unit: r.Unit, Less: r.Less, Claims: slices.Clone(r.Claims),
			Series: make([]report.Series, len(t.Ways))}
		for j, w := range t.Ways {
			rows[i].Series[j] = report.Series{Name: w.Name, Missing: w.Missing}
		}
	}
	for round := range pace.Rounds + 1 {
		warm := round == 0
		for i := range t.Ways {
			if round%2 == 1 {
				i = len(t.Ways) - 1 - i
			}
			warmsItself := t.Load.Warm > 0
			if rows[0].Series[i].Missing != "" || (warm && warmsItself) {
				continue
			}
			t.Load.For = pace.For
			if warm {
				t.Load.For = max(pace.For/4, 200*time.Millisecond)
			}
			got, perCPU, err := b.measure(ctx, t.Ways[i], t.Load)
			// A way is skipped if it fails repeatedly, but not after a single stall.
			for again := 1; err != nil && again < tries; again++ {
				got, perCPU, err = b.measure(ctx, t.Ways[i], t.Load)
			}
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			if err != nil {
				pace.Log("  %s: %v", t.Ways[i].Name, err)
			}
			for j := range rows {
				s := &rows[j].Series[i]
				switch {
				case err != nil:
					s.Missing = Reason(err)
				case warm:
				case t.Rows[j].P99:
					s.Values = append(s.Values, got.P99)
				case t.Rows[j].Scale != 0:
					s.Values = append(s.Values, got.Value*t.Rows[j].Scale)
				default:
					s.Values = append(s.Values, got.Value)
					if perCPU > 0 {
						s.PerCPU = append(s.PerCPU, perCPU)
					}
				}
			}
		}
	}
	return rows, nil
}

// Await returns the way when a byte has passed it, or with the reason why none has in 20 seconds.
func (b *Bed) Await(ctx context.Context, w Way) Way {
	probe := w
	probe.Drain = nil
	for begin := time.Now(); w.Missing == ""; {
		_, _, err := b.measure(ctx, probe, loads.Spec{Kind: loads.Fetch, Size: 1})
		if err == nil {
			break
		}
		if ctxtime.Sleep(ctx, 500*time.Millisecond) != nil || time.Since(begin) > 20*time.Second {
			w.Missing = Reason(err)
		}
	}
	return w
}

// measure runs the client once. The second result is what was done per second of processor time: that of the server's
// process, if the way has one, and otherwise of the whole machine, because both ends share it.
func (b *Bed) measure(ctx context.Context, w Way, load loads.Spec) (loads.Result, float64, error) {
	load.Addr, load.Site, load.SkipStalls = w.Addr, w.Site, w.SkipStalls
	var r loads.Result
	spec, err := json.Marshal(load)
	if err != nil {
		return r, 0, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, 20*load.For+30*time.Second,
		fmt.Errorf("%s over %s takes too long", load.Kind, w.Name))
	defer cancel()
	if w.Drain != nil {
		if err := w.Drain(ctx); err != nil {
			return r, 0, err
		}
	}
	if w.Do != nil {
		r, err = w.Do(ctx, load)
		return r, 0, err
	}
	before := 0.0
	if w.Server != 0 {
		if before, err = CPU(w.Server); err != nil {
			return r, 0, err
		}
	}
	out, err := b.Output(b.Command(ctx, w.Client, b.Self, "load", string(spec)))
	if err != nil {
		return r, 0, err
	}
	if err := json.Unmarshal(out, &r); err != nil {
		return r, 0, err
	}
	cpu, count := r.CPU, r.Count
	if w.Server != 0 {
		after, err := CPU(w.Server)
		if err != nil {
			return r, 0, err
		}
		// The process also worked during the warm-up.
		cpu, count = after-before, r.Total
	}
	if cpu == 0 {
		return r, 0, nil
	}
	return r, count / cpu, nil
}
