package requestlog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/logs/logstore"
)

func site(route string) logs.Source {
	return logs.Source{Stack: "shop", Service: "shop_web", ServiceID: "s", Site: route}
}

// kept returns how many requests a store has, and how many its gaps count.
func kept(t *testing.T, store *logstore.Store, route, status string) (requests, missing int) {
	t.Helper()
	view := store.View(logs.Query{Kind: logs.Requests, Stack: "shop", Site: route, Status: status})
	err := logs.Each(logs.Merge(view.Parts(t.Context())), func(l logs.Line) error {
		if l.Stream != logs.Gap {
			requests++
			return nil
		}
		var n int
		_, err := fmt.Sscanf(string(l.Text), "%d requests for "+route+" were not recorded", &n)
		missing += n
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return requests, missing
}

// TestFloodWhileTheDiskHangs: nothing is written, and still no request waits, and the memory is bounded.
func TestFloodWhileTheDiskHangs(t *testing.T) {
	store := logstore.New(logstore.Config{Dir: t.TempDir()})
	r := New(store)
	const flood = 3000
	long := "/" + strings.Repeat("\x00", 1000)
	for range flood {
		r.Add(site("a.test"), logs.Request{Status: 200, Path: long})
		for _, route := range []string{"b.test", "c.test", "d.test"} {
			r.Add(site(route), logs.Request{Status: 500, Path: long})
		}
	}
	for range 100 {
		r.Add(site("a.test"), logs.Request{Status: 502})
	}
	if held := r.held[true] + r.held[false]; held > sharedBytes+maxQueueBytes+ownBytes {
		t.Errorf("the queues hold %d bytes", held)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if requests, missing := kept(t, store, "a.test", "5xx"); requests != 100 || missing != 0 {
		t.Errorf("of the failed requests after the flood, %d are kept and %d missing", requests, missing)
	}
	for route, status := range map[string]string{"a.test": "200", "b.test": "500"} {
		if requests, missing := kept(t, store, route, status); missing == 0 || requests+missing != flood {
			t.Errorf("%s: %d requests are kept and %d missing, of %d", route, requests, missing, flood)
		}
	}
	if len(r.queues)+r.held[true]+r.held[false] != 0 {
		t.Errorf("%d queues remain, with %v bytes", len(r.queues), r.held)
	}
}

// TestFloodDisplacesOnlyItself: the store's budget runs out, because of the same site and of another one.
func TestFloodDisplacesOnlyItself(t *testing.T) {
	store := logstore.New(logstore.Config{Dir: t.TempDir(), Size: 128 << 10})
	r := New(store)
	r.Add(site("a.test"), logs.Request{Status: 502})
	r.Add(site("a.test"), logs.Request{Status: 503})
	const rounds, each = 4, 2000
	for range rounds {
		for range each {
			r.Add(site("a.test"), logs.Request{Status: 200, Path: rand.Text()})
			r.Add(site("b.test"), logs.Request{Status: 500, Path: rand.Text()})
		}
		r.writeAll()
	}
	if requests, _ := kept(t, store, "b.test", ""); requests == rounds*each {
		t.Error("the budget has not run out")
	}
	if requests, _ := kept(t, store, "a.test", "502"); requests != 1 {
		t.Errorf("%d requests with status 502 are kept", requests)
	}
}

// failing is a store that refuses to write while err is set.
type failing struct {
	*logstore.Store
	err error
}

func (f *failing) Append(id string, source logs.Source, r logs.Reader) error {
	if f.err != nil {
		return f.err
	}
	return f.Store.Append(id, source, r)
}

func TestFailedWritesAreCounted(t *testing.T) {
	store := &failing{logstore.New(logstore.Config{Dir: t.TempDir()}), errors.New("the disk is full")}
	r := New(store)
	for range 3 {
		r.Add(site("a.test"), logs.Request{Status: 502})
		r.writeAll()
	}
	store.err = nil
	r.writeAll()
	if requests, missing := kept(t, store.Store, "a.test", "502"); requests != 0 || missing != 3 {
		t.Errorf("%d requests are kept and %d missing", requests, missing)
	}
}

// BenchmarkAdd is what recording adds to a request.
func BenchmarkAdd(b *testing.B) {
	r := New(logstore.New(logstore.Config{Dir: b.TempDir()}))
	ctx, cancel := context.WithCancel(b.Context())
	done := make(chan error)
	go func() { done <- r.Run(ctx) }()
	request := logs.Request{Status: 502, Method: "GET", Host: "shop.example.org", Path: "/cart/1234", Task: rand.Text()}
	for b.Loop() {
		r.Add(site("shop.example.org"), request)
	}
	cancel()
	<-done
}
