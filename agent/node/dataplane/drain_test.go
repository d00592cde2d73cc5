package dataplane

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// drained is a drainer whose dependencies answer as the test wants, and record their calls.
type drained struct {
	mu    sync.Mutex
	asked []string
	looks []sandbox.Traffic // the last one stays
	err   error             // of looks
}

func (d *drained) note(what string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asked = append(d.asked, what)
}

func (d *drained) drainer() drainer {
	return drainer{
		served: func(string) bool { return true },
		awaitApplied: func(_ context.Context, index uint64) error {
			if index != 7 {
				return errors.New("another index")
			}
			d.note("known")
			return nil
		},
		awaitIdle: func(_ context.Context, addrs []netip.Addr, tcp, udp bool) error {
			if len(addrs) != 2 {
				return errors.New("other addresses")
			}
			for what, asked := range map[string]bool{"tcp": tcp, "udp": udp} {
				if asked {
					d.note(what)
				}
			}
			return nil
		},
		traffic: func(context.Context, string) (sandbox.Traffic, error) {
			d.note("look")
			d.mu.Lock()
			defer d.mu.Unlock()
			t := d.looks[0]
			d.looks = d.looks[min(1, len(d.looks)-1):]
			return t, d.err
		},
	}
}

func drainedTask() state.AssignedTask {
	t := state.AssignedTask{Task: state.Task{ID: "t", Networks: []state.Attachment{
		{Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.1.2/24")}},
		{Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.2.2/24")}},
	}}}
	t.Task.Modified = 7
	return t
}

func TestDrain(t *testing.T) {
	idle := sandbox.Traffic{Connections: 1, Silent: 9000}
	for name, tt := range map[string]struct {
		looks []sandbox.Traffic
		err   error
		want  int // looks
	}{
		"nobody is connected":         {[]sandbox.Traffic{{Silent: -1}}, nil, 1},
		"an idle connection":          {[]sandbox.Traffic{idle}, nil, 1},
		"a request under way":         {[]sandbox.Traffic{{Connections: 2, Waiting: 1, Silent: 4000}, idle}, nil, 2},
		"an answer under way":         {[]sandbox.Traffic{{Connections: 2, Unsent: 1, Silent: 4000}, idle}, nil, 2},
		"a slow answer":               {[]sandbox.Traffic{{Connections: 2, Answering: 1, Silent: 100}, idle}, nil, 2},
		"somebody was just answered":  {[]sandbox.Traffic{{Connections: 2, Silent: 10}, idle}, nil, 2},
		"the kernel cannot tell that": {[]sandbox.Traffic{{}}, errors.New("unknown request"), 1},
	} {
		t.Run(name, func(t *testing.T) {
			d := &drained{looks: tt.looks, err: tt.err}
			bubbletest.Test(t, func(t *testing.T) {
				if err := d.drainer().drain(t.Context(), drainedTask()); err != nil {
					t.Fatal(err)
				}
			})
			looks := 0
			for _, a := range d.asked {
				if a == "look" {
					looks++
				}
			}
			if looks != tt.want || d.asked[0] != "known" || !slices.Contains(d.asked, "udp") ||
				slices.Contains(d.asked, "tcp") != (tt.err != nil) {
				t.Errorf("asked %v, want %d looks", d.asked, tt.want)
			}
		})
	}
}

// Clients that never pause do not hold a task for ever, a request that is under way does, until the time is over.
func TestDrainOfBusyClients(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		d := &drained{looks: []sandbox.Traffic{{Connections: 50, Silent: 1}}}
		begin := time.Now()
		err := d.drainer().drain(t.Context(), drainedTask())
		if err != nil || time.Since(begin) < busyClients {
			t.Errorf("after %v: %v", time.Since(begin), err)
		}
		d = &drained{looks: []sandbox.Traffic{{Connections: 50, Waiting: 1, Silent: 1}}}
		over := errors.New("over")
		ctx, cancel := context.WithTimeoutCause(t.Context(), busyClients+sandbox.Silence, over)
		defer cancel()
		if err := d.drainer().drain(ctx, drainedTask()); !errors.Is(err, over) {
			t.Errorf("a request is under way: %v", err)
		}
	})
}

// While another task serves, an answer that flows has all the time that the caller allows.
func TestDrainOfLongAnswer(t *testing.T) {
	for lasts, want := range map[time.Duration]error{20 * time.Second: nil, time.Hour: context.DeadlineExceeded} {
		bubbletest.Test(t, func(t *testing.T) {
			d, begin := (&drained{}).drainer(), time.Now()
			d.traffic = func(context.Context, string) (sandbox.Traffic, error) {
				if time.Since(begin) < lasts {
					return sandbox.Traffic{Connections: 1, Answering: 1}, nil
				}
				return sandbox.Traffic{Silent: -1}, nil
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := d.drain(ctx, drainedTask())
			if !errors.Is(err, want) || time.Since(begin) != min(lasts, time.Minute) {
				t.Errorf("an answer of %s: %v after %s", lasts, err, time.Since(begin))
			}
		})
	}
}

// Clients that find tasks by name have their addresses for a while.
func TestDrainByName(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		at := drainedTask()
		at.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR}
		begin := time.Now()
		d := &drained{looks: []sandbox.Traffic{{Silent: -1}}}
		if err := d.drainer().drain(t.Context(), at); err != nil || time.Since(begin) < nameTime {
			t.Errorf("after %v: %v", time.Since(begin), err)
		}
	})
}

func TestDrainUnknown(t *testing.T) {
	d := (&drained{}).drainer()
	d.awaitApplied = func(ctx context.Context, _ uint64) error {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := d.drain(ctx, drainedTask()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a node does not know yet: %v", err)
	}
}

// A client that never pauses delays the signal by seconds, whatever the grace period is.
func TestDrainOfSteadyClients(t *testing.T) {
	for name, tt := range map[string]struct {
		traffic   sandbox.Traffic
		datagrams bool
		other     state.EndpointState
		want      time.Duration
	}{
		"a stream to the only replica": {sandbox.Traffic{Waiting: 1}, false, state.EndpointUp, 2 * time.Second},
		"a stream from it":             {sandbox.Traffic{Answering: 1}, false, state.EndpointDraining, 2 * time.Second},
		"datagrams":                    {sandbox.Traffic{Silent: -1}, true, state.EndpointUp, 2 * time.Second},
		"another replica serves":       {sandbox.Traffic{Waiting: 1}, false, state.EndpointServing, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				d := (&drained{looks: []sandbox.Traffic{tt.traffic}}).drainer()
				d.served = (&Assignments{current: state.Assignments{Endpoints: map[string]state.Endpoint{
					"other":    {ServiceID: "s", State: tt.other},
					"stranger": {ServiceID: "x", State: state.EndpointServing},
				}}}).served
				if tt.datagrams {
					d.awaitIdle = func(ctx context.Context, _ []netip.Addr, _, _ bool) error {
						<-ctx.Done()
						return context.Cause(ctx)
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
				defer cancel()
				at, begin := drainedTask(), time.Now()
				at.Task.ServiceID = "s"
				if err := d.drain(ctx, at); err != nil || time.Since(begin) != tt.want {
					t.Errorf("after %v: %v, want %v", time.Since(begin), err, tt.want)
				}
			})
		})
	}
}
