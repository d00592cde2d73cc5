package stats

import (
	"context"
	"sync"
	"time"
)

// lateTimeout is how long a node that has missed its round may still take for its report.
const lateTimeout = time.Minute

// fetches requests reports. One request to each node may outlast its round, because a starved node never answers in
// time, and only its report says why. The zero value is ready.
type fetches struct {
	running sync.WaitGroup
	late    sync.Map // *fetch, by node ID
}

type fetch struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when report and err are set
	report *Report
	err    error
}

// get returns the report that request gets before ctx ends, or else one that has arrived too late for an earlier call.
// Calls for the same node must not overlap.
func (fs *fetches) get(
	ctx context.Context, id string, request func(context.Context, string) (*Report, error),
) (*Report, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	patient, cancel := context.WithTimeout(context.WithoutCancel(ctx), lateTimeout)
	f := &fetch{cancel: cancel, done: make(chan struct{})}
	fs.running.Go(func() {
		defer cancel()
		f.report, f.err = request(patient, id)
		close(f.done)
	})
	select {
	case <-f.done:
		fs.forget(id)
		return f.report, f.err
	case <-ctx.Done():
	}
	stored, hasEarlier := fs.late.LoadOrStore(id, f)
	if !hasEarlier {
		return nil, ctx.Err()
	}
	earlier := stored.(*fetch)
	select {
	case <-earlier.done:
		fs.late.Store(id, f)
		return earlier.report, earlier.err
	default:
		cancel()
		return nil, ctx.Err()
	}
}

func (fs *fetches) forget(id string) {
	if f, found := fs.late.LoadAndDelete(id); found {
		f.(*fetch).cancel()
	}
}

// keep ends the late requests to all nodes that are not wanted.
func (fs *fetches) keep(wanted func(id string) bool) {
	for id := range fs.late.Range {
		if !wanted(id.(string)) {
			fs.forget(id.(string))
		}
	}
}

// close ends all requests, and waits for them.
func (fs *fetches) close() {
	fs.keep(func(string) bool { return false })
	fs.running.Wait()
}
