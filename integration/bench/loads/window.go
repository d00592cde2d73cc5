package loads

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// meter returns how much has been done, and the time of that reading since any fixed moment.
type meter func() (int64, time.Duration, error)

// local returns the meter of a counter in this process.
func local(done *atomic.Int64) meter {
	begin := time.Now()
	return func() (int64, time.Duration, error) { return done.Load(), time.Since(begin), nil }
}

// during measures while spec.Streams calls of work run. They must run until their context ends; an earlier error fails
// the measurement.
func during(ctx context.Context, spec Spec, read meter, work func(context.Context) error) (Result, error) {
	ctx, stop := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop(nil)
	for range spec.Streams {
		running.Go(func() { stop(fmt.Errorf("%s: %w", spec.Kind, work(ctx))) })
	}
	r, err := measure(ctx, spec, read)
	return r, cmp.Or(context.Cause(ctx), err)
}

// measure lets the traffic start, and then counts for spec.For: what the meter gains, and the processor time.
func measure(ctx context.Context, spec Spec, read meter) (Result, error) {
	steps := 1
	if spec.SkipStalls {
		steps = max(1, int(spec.For/slice))
	}
	var readings []reading
	for pause := max(50*time.Millisecond, spec.For/5, spec.Warm); len(readings) <= steps; {
		var r reading
		err := ctxtime.Sleep(ctx, pause)
		if err != nil {
			return Result{}, err
		}
		if r.done, r.at, err = read(); err != nil {
			return Result{}, err
		}
		if r.cpu, err = Busy(); err != nil {
			return Result{}, err
		}
		readings, pause = append(readings, r), spec.For/time.Duration(steps)
	}
	first, last := readings[0], readings[steps]
	if last.done == first.done {
		return Result{}, fmt.Errorf("%s to %s: nothing moved in %v", spec.Kind, spec.Addr, spec.For)
	}
	return Result{Value: moving(readings), Count: float64(last.done - first.done), CPU: last.cpu - first.cpu}, nil
}

// slice is how often Spec.SkipStalls reads the meter. A retransmission timeout of Linux is ten times as long.
const slice = 20 * time.Millisecond

type reading struct {
	done int64
	at   time.Duration
	cpu  float64
}

// moving returns the median rate of the intervals in which something was done. There must be one.
func moving(readings []reading) float64 {
	var rates []float64
	for i, r := range readings[1:] {
		if before := readings[i]; r.done > before.done {
			rates = append(rates, float64(r.done-before.done)/(r.at-before.at).Seconds())
		}
	}
	slices.Sort(rates)
	return rates[len(rates)/2]
}

// tick is the unit of times in /proc, the same on every Linux that Go supports.
const tick = 0.01

// Busy returns the time that the machine's processors have not been idle since its start, in seconds.
func Busy() (float64, error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	line, _, _ := bytes.Cut(text, []byte("\n"))
	return busyOf(line)
}

// busyOf parses the first line of /proc/stat: user, nice, system, idle, iowait, irq, softirq. See proc(5).
func busyOf(line []byte) (float64, error) {
	fields := bytes.Fields(line)
	if len(fields) < 8 || string(fields[0]) != "cpu" {
		return 0, fmt.Errorf("/proc/stat begins with %q", line)
	}
	sum := 0
	for _, i := range []int{1, 2, 3, 6, 7} {
		n, err := strconv.Atoi(string(fields[i]))
		if err != nil {
			return 0, fmt.Errorf("/proc/stat: %w", err)
		}
		sum += n
	}
	return float64(sum) * tick, nil
}
