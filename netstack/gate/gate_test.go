package gate

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

const idle = time.Minute

var (
	awake  = Spec{Stack: "blog", Idle: idle}
	asleep = Spec{Stack: "blog", Idle: idle, Closed: true}
)

// fixture is a set with the service web.
type fixture struct {
	*Set
	t *testing.T
}

func run(t *testing.T, name string, first Spec, test func(f fixture)) {
	t.Run(name, func(t *testing.T) {
		bubbletest.Test(t, func(t *testing.T) {
			f := fixture{NewSet(), t}
			f.Apply(nil, nil, func() {})
			f.apply(first)
			test(f)
		})
	})
}

func (f fixture) apply(spec Spec) { f.Apply(map[string]Spec{"web": spec}, nil, func() {}) }

func (f fixture) web() *Gate { return f.Of("web", netip.Addr{}) }

func because(text string) Cause { return func() string { return text } }

// visit returns when a new client waits, or has its result.
func (f fixture) visit(ctx context.Context) <-chan error {
	result, g := make(chan error, 1), f.web()
	go func() { result <- g.Pass(ctx, because("a visitor")) }()
	synctest.Wait()
	return result
}

func (f fixture) after(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// wantUsage checks that web is used with the given cause, or not at all.
func (f fixture) wantUsage(cause ...string) {
	f.t.Helper()
	want := map[string]string{}
	for _, c := range cause {
		want["web"] = c
	}
	if got, _ := f.Usage(); !maps.Equal(got, want) {
		f.t.Errorf("the usage is %q, want %q", got, want)
	}
}

// wantIdle checks for how long web has been idle; 0 if it is not.
func (f fixture) wantIdle(want time.Duration) {
	f.t.Helper()
	var got time.Duration
	if _, idle := f.Usage(); len(idle) > 0 {
		got = time.Since(idle["web"])
	}
	if got != want {
		f.t.Errorf("it is idle for %v, want %v", got, want)
	}
}

func (f fixture) wantWaiting(result <-chan error) {
	f.t.Helper()
	synctest.Wait()
	if len(result) > 0 {
		f.t.Fatalf("the client does not wait: %v", <-result)
	}
}

func (f fixture) want(result <-chan error, want error) {
	f.t.Helper()
	synctest.Wait()
	if len(result) == 0 {
		f.t.Fatalf("the client still waits, want %v", want)
	}
	if err := <-result; !errors.Is(err, want) {
		f.t.Errorf("the client gets %v, want %v", err, want)
	}
}

func TestUsage(t *testing.T) {
	run(t, "lasts until the idle time after the last client", awake, func(f fixture) {
		f.wantUsage()
		f.web().Enter(because("first"))
		f.after(10 * idle)
		f.wantUsage("first")

		f.web().Leave()
		f.after(Linger / 2)
		<-f.Changed()
		f.web().Enter(because("second"))
		f.web().Leave()
		f.after(Linger - time.Second)
		f.wantUsage("first")
		f.wantIdle(0)
		if len(f.Changed()) > 0 {
			f.t.Error("a further client is reported")
		}

		f.after(idle - Linger)
		f.wantUsage("")
		f.wantIdle(idle - time.Second)
		<-f.Changed()

		f.after(time.Second)
		f.wantUsage()
		if len(f.Changed()) == 0 {
			f.t.Error("the end is not reported")
		}
	})
	run(t, "is no longer idle at the next client", awake, func(f fixture) {
		f.web().Enter(because("first"))
		f.web().Leave()
		f.after(Linger)
		f.wantIdle(Linger)

		f.web().Enter(because("second"))
		f.wantUsage("second")
		f.wantIdle(0)

		f.web().Leave()
		f.after(Linger)
		f.wantIdle(Linger)
	})
	run(t, "of an idle service ends when it falls asleep", awake, func(f fixture) {
		f.web().Enter(because("first"))
		f.web().Leave()
		f.after(Linger)
		f.apply(asleep)
		f.wantUsage()
	})
	run(t, "of a sleeping service ends soon after its client has given up", asleep, func(f fixture) {
		f.web().Enter(because("first"))
		f.web().Leave()
		f.wantUsage("first")
		f.after(Linger)
		f.wantUsage()
	})
	run(t, "gets the first cause", awake, func(f fixture) {
		f.web().Enter(nil)
		f.wantUsage("")
		f.web().Enter(because("second"))
		f.wantUsage("second")
	})
	run(t, "follows a new idle time", awake, func(f fixture) {
		f.web().Enter(nil)
		f.web().Leave()
		f.after(10 * time.Second)
		f.apply(Spec{Stack: "blog", Idle: 11 * time.Second})
		f.wantUsage("")
		f.after(time.Second)
		f.wantUsage()
	})
	run(t, "has the clients from before the idle time was set", Spec{Stack: "blog"}, func(f fixture) {
		f.web().Enter(because("early"))
		f.wantUsage()
		f.apply(awake)
		f.wantUsage("")
	})
	run(t, "outlasts the gate", awake, func(f fixture) {
		f.web().Enter(because("a job"))
		f.web().Leave()
		f.Apply(nil, nil, func() {})
		f.wantUsage("a job")
		f.after(idle)
		f.wantUsage()
	})
	run(t, "is presumed when a process starts", awake, func(f fixture) {
		f.Set = NewSet()
		f.Apply(map[string]Spec{"web": awake, "other": asleep}, nil, func() {})
		f.wantUsage("")
		f.after(idle)
		f.wantUsage()
	})
}

func TestWait(t *testing.T) {
	run(t, "ends after the routes have changed", awake, func(f fixture) {
		var result <-chan error
		f.Apply(map[string]Spec{"web": asleep}, nil, func() { result = f.visit(f.t.Context()) })
		f.wantWaiting(result)
		f.wantUsage("a visitor")

		f.Apply(map[string]Spec{"web": awake}, nil, func() { f.wantWaiting(result) })
		f.want(result, nil)
	})
	run(t, "ends when the gate is removed", asleep, func(f fixture) {
		var result <-chan error
		f.Apply(nil, nil, func() {
			result = f.visit(f.t.Context())
			f.wantWaiting(result)
		})
		f.want(result, nil)
	})
	run(t, "has a limit in time", asleep, func(f fixture) {
		result := f.visit(f.t.Context())
		f.after(Patience - time.Second)
		f.wantWaiting(result)
		f.after(time.Second)
		f.want(result, ErrTimeout)

		f.after(idle)
		f.wantUsage()
	})
	run(t, "has a limit in clients", asleep, func(f fixture) {
		ctx, cancel := context.WithCancel(f.t.Context())
		var last <-chan error
		for range MaxWaiting {
			last = f.visit(ctx)
		}
		f.want(f.visit(ctx), ErrCrowded)

		cancel()
		f.want(last, context.Canceled)
		f.wantWaiting(f.visit(f.t.Context()))
	})
	run(t, "ends in an upgrade", asleep, func(f fixture) {
		result := f.visit(f.t.Context())
		f.Retire()
		f.want(result, ErrReplaced)
	})
	run(t, "ends without a leader, once for each closure", awake, func(f fixture) {
		closing := Spec{Stack: "blog", Idle: idle, Closed: true, Since: time.Now(), Limit: time.Second}
		f.apply(closing)
		result := f.visit(f.t.Context())
		f.after(time.Second)
		f.want(result, nil)
		f.apply(closing)
		f.want(f.visit(f.t.Context()), nil)

		closing.Since = time.Now()
		f.apply(closing)
		result = f.visit(f.t.Context())
		f.apply(asleep)
		f.after(2 * time.Second)
		f.wantWaiting(result)
	})
}

func TestOwnTasksBypassTheGate(t *testing.T) {
	own, other, unknown := netip.MustParseAddr("10.0.1.2"), netip.MustParseAddr("10.0.1.3"), netip.IPv6Loopback()
	s := NewSet()
	s.Apply(map[string]Spec{"web": asleep}, map[netip.Addr]string{own: "blog", other: "shop"}, func() {})

	for client, want := range map[netip.Addr]bool{own: false, other: true, unknown: true, {}: true} {
		if got := s.Of("web", client) != nil; got != want {
			t.Errorf("%v has a gate: %v, want %v", client, got, want)
		}
	}
}
