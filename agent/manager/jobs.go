package manager

import (
	"context"
	"sync"
)

// Job is a loop that returns when ctx ends. It handles its own errors.
type Job = func(ctx context.Context)

// Jobs are what a manager runs beside the control plane, such as metrics, notifications, deploys and backups. They are
// told to stop as soon as the manager is, before it transfers the leadership.
type Jobs struct {
	// Always run on every manager, from when it has loaded its store.
	Always []Job
	// Leading run once in each term in which the manager leads. Two calls of one job never overlap.
	Leading []Job
}

// jobRunner runs the Jobs of one manager.
type jobRunner struct {
	jobs    Jobs
	turns   []chan struct{} // for each of jobs.Leading; it is full while the job runs
	running sync.WaitGroup
}

func newJobRunner(jobs Jobs) *jobRunner {
	r := &jobRunner{jobs: jobs}
	for range jobs.Leading {
		r.turns = append(r.turns, make(chan struct{}, 1))
	}
	return r
}

// start starts the jobs of every manager when ready is closed. They run until ctx ends.
func (r *jobRunner) start(ctx context.Context, ready <-chan struct{}) {
	for _, job := range r.jobs.Always {
		r.running.Go(func() {
			select {
			case <-ready:
				job(ctx)
			case <-ctx.Done():
			}
		})
	}
}

// lead starts the leader's jobs, which run until ctx ends or stop is called. stop does not wait for them: a backup that
// hangs on its disk must not keep the scheduler of the next term from starting.
func (r *jobRunner) lead(ctx context.Context) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	for i, job := range r.jobs.Leading {
		r.running.Go(func() {
			select {
			case r.turns[i] <- struct{}{}:
				job(ctx)
				<-r.turns[i]
			case <-ctx.Done():
			}
		})
	}
	return stop
}
