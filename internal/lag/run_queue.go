package lag

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

const (
	// trialEvery is how often the run queue is checked. From longQueue threads for each processor, a trial is made.
	trialEvery = 5 * time.Second
	longQueue  = 4
	// A trial works for several time slices, and fails if it gets less than an eighth of a processor.
	trialWork = 10 * time.Millisecond
	trialWait = 7 * trialWork
	// A gap of preempted between two readings of the clock means that something else has run.
	preempted = 200 * time.Microsecond
	// maxReadings ends a trial on a virtual clock.
	maxReadings = 1 << 20
)

// isCrowded reports whether other processes leave this one only a small part of a processor. Wake-ups do not show that,
// because the kernel runs a thread that has slept ahead of the queue. Nor does the length of the queue, because all its
// threads may belong to one task, and share that task's part.
func isCrowded() bool {
	loadavg, _ := os.ReadFile("/proc/loadavg")
	return runnable(string(loadavg)) >= longQueue*runtime.NumCPU() && failsTrial(time.Now)
}

// runnable returns the number of runnable threads in the text of /proc/loadavg, or 0 if it has none.
func runnable(loadavg string) (threads int) {
	var load float64
	_, _ = fmt.Sscanf(loadavg, "%f %f %f %d/", &load, &load, &load, &threads)
	return threads
}

func failsTrial(now func() time.Time) bool {
	var worked, waited time.Duration
	last := now()
	for range maxReadings {
		gap := now().Sub(last)
		last = last.Add(gap)
		if gap < preempted {
			worked += gap
		} else {
			waited += gap
		}
		if worked >= trialWork || waited >= trialWait {
			break
		}
	}
	return waited >= trialWait
}
