package loads

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
)

// measure lets the traffic start, and then counts for spec.For: what is added to done, and the processor time.
func measure(ctx context.Context, spec Spec, done *atomic.Int64) (Result, error) {
	if err := ctxtime.Sleep(ctx, max(50*time.Millisecond, spec.For/5)); err != nil {
		return Result{}, err
	}
	begin, cpu, err := time.Now(), 0.0, error(nil)
	before := done.Load()
	if cpu, err = busy(); err != nil {
		return Result{}, err
	}
	if err := ctxtime.Sleep(ctx, spec.For); err != nil {
		return Result{}, err
	}
	count := float64(done.Load() - before)
	took := time.Since(begin).Seconds()
	end, err := busy()
	if err != nil {
		return Result{}, err
	}
	if count == 0 {
		return Result{}, fmt.Errorf("%s to %s: nothing moved in %v", spec.Kind, spec.Addr, spec.For)
	}
	return Result{Value: count / took, Count: count, CPU: end - cpu}, nil
}

// tick is the unit of times in /proc, the same on every Linux that Go supports.
const tick = 0.01

// busy returns the time that the machine's processors have not been idle since its start, in seconds.
func busy() (float64, error) {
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
