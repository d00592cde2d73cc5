package lab

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// Result is the result of a request.
type Result struct {
	Node     int
	Start    time.Time
	Dur      time.Duration
	answer   string // the first word: which replica responded
	FullText string
	Err      error
}

// StartLoad sends requests to a published port of the given nodes until stop is called, each over a separate
// connection. Each node gets a fifth of the load that the machine can answer, so that it is busy, but not overloaded.
func StartLoad(t *testing.T, port int, path string, nodes ...int) (stop func() []Result) {
	t.Helper()
	for _, n := range nodes {
		AnswerOf(t, fmt.Sprintf("http://%s:%d%s", Addr(n), port, path))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var mu sync.Mutex
	var all []Result
	var wg sync.WaitGroup
	const workers = 4
	perNode := fullLoad() / 5
	pause := workers * time.Second / time.Duration(perNode)
	for _, n := range nodes {
		for range workers {
			wg.Go(func() {
				tick := time.NewTicker(pause)
				defer tick.Stop()
				for {
					x := Request(n, port, path)
					mu.Lock()
					all = append(all, x)
					mu.Unlock()
					select {
					case <-ctx.Done():
						return
					case <-tick.C:
					}
				}
			})
		}
	}
	return func() []Result {
		cancel()
		wg.Wait()
		return all
	}
}

// Request gets a path from a published port of a node.
func Request(node, port int, path string) Result {
	x := Result{Node: node, Start: time.Now()}
	x.FullText, x.Err = Fetch(fmt.Sprintf("http://%s:%d%s", Addr(node), port, path), time.Minute)
	x.Dur = time.Since(x.Start)
	// The probe responds with "HOST CLIENT", the example with "hello from HOST, you are CLIENT, visit N".
	if f := strings.Fields(strings.TrimPrefix(x.FullText, "hello from ")); len(f) > 0 {
		x.answer = strings.TrimSuffix(f[0], ",")
	}
	return x
}

// CheckFailures reports each failed request that began after dead, the time by which a node or task had certainly died.
// Only requests that began earlier may fail.
func CheckFailures(t *testing.T, all []Result, dead time.Time) {
	t.Helper()
	failed := 0
	for _, x := range all {
		if x.Err == nil {
			continue
		}
		failed++
		if x.Start.After(dead) {
			t.Errorf("request to node%d, begun %v after the death, failed after %v: %v", x.Node,
				x.Start.Sub(dead).Round(time.Millisecond), x.Dur.Round(time.Millisecond), x.Err)
		}
	}
	t.Logf("%d requests, %d failed on connections to the dead one", len(all), failed)
}

// Answered counts the requests by the replica that responded.
func Answered(all []Result) map[string]int {
	out := map[string]int{}
	for _, x := range all {
		if x.Err == nil {
			out[x.answer]++
		}
	}
	return out
}
