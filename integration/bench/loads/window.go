package loads

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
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
	var (
		done [2]int64
		at   [2]time.Duration
		cpu  [2]float64
	)
	for i, pause := range []time.Duration{max(50*time.Millisecond, spec.For/5, spec.Warm), spec.For} {
		err := ctxtime.Sleep(ctx, pause)
		if err != nil {
			return Result{}, err
		}
		if done[i], at[i], err = read(); err != nil {
			return Result{}, err
		}
		if cpu[i], err = Busy(); err != nil {
			return Result{}, err
		}
	}
	count := float64(done[1] - done[0])
	if count == 0 {
		return Result{}, fmt.Errorf("%s to %s: nothing moved in %v", spec.Kind, spec.Addr, spec.For)
	}
	return Result{Value: count / (at[1] - at[0]).Seconds(), Count: count, CPU: cpu[1] - cpu[0]}, nil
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
