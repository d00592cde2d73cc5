package device

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestSerialQueue: batches are processed once, one at a time, and those of each goroutine in order.
func TestSerialQueue(t *testing.T) {
	const goroutines, each = 8, 2000
	var q serialQueue
	var running atomic.Int32
	var processed atomic.Int64
	next := make([]uint64, goroutines)
	done := make(chan struct{})
	q.init(true, func(b *batch) {
		if running.Add(1) != 1 {
			t.Error("two batches at a time")
		}
		from, n := b.counter>>32, b.counter&(1<<32-1)
		if next[from] != n {
			t.Errorf("batch %d of goroutine %d came after %d", n, from, next[from])
		}
		next[from] = n + 1
		running.Add(-1)
		if processed.Add(1) == goroutines*each {
			close(done)
		}
	})
	var wg sync.WaitGroup
	for g := range uint64(goroutines) {
		wg.Go(func() {
			for n := range uint64(each) {
				b := &batch{counter: g<<32 | n, messages: make([]*message, 1+n%200)}
				if n%3 == 0 && q.tryAcquire() {
					q.process(b)
					q.release()
				} else {
					q.push(b)
				}
			}
		})
	}
	wg.Wait()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatalf("%d of %d batches were processed", processed.Load(), goroutines*each)
	}
	for end := time.Now().Add(time.Minute); !q.tryAcquire(); {
		if time.Now().After(end) {
			t.Fatal("an empty queue is not idle")
		}
		time.Sleep(time.Millisecond)
	}
}
