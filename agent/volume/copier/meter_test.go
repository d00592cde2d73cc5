package copier

import (
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestMeter(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		scan, excused usage
		want          time.Duration
	}{
		"from the page cache": {scan: usage{running: s, asleep: 3 * s}, want: s},
		"from the disk":       {scan: usage{s, 9 * s, 1}, want: 10 * s},
		"a slow receiver":     {scan: usage{s, 2 * s, 1}, excused: usage{running: s, asleep: 30 * s}, want: 4 * s},
	} {
		now := usage{time.Hour, time.Hour, 7}
		spend := func(u usage) {
			now = usage{now.running + u.running, now.asleep + u.asleep, now.blocksRead + u.blocksRead}
		}
		m := newMeter(func() usage { return now })
		spend(c.scan)
		m.excuse(func() { spend(c.excused) })
		if got := m.work(); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestThreadUsage(t *testing.T) {
	if stats, _ := os.ReadFile("/proc/thread-self/schedstat"); len(stats) == 0 || string(stats) == "0 0 0\n" {
		skiptest.Lacks(t, "a kernel with scheduler statistics")
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	read, release := threadUsage()
	defer release()
	// The kernel's figures are not read at one instant, so a busy machine may spoil a reading.
	for range 100 {
		before := read()
		check(t, ctxtime.Sleep(t.Context(), 10*time.Millisecond))
		slept := read()
		for read().running < slept.running+10*time.Millisecond {
			continue
		}
		if slept.asleep-before.asleep > 5*time.Millisecond && read().asleep-slept.asleep < 5*time.Millisecond {
			return
		}
	}
	t.Error("sleeping and running are not told apart")
}
