package loads

import (
	"context"
	"fmt"
	"math"
	"net"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// patiently runs a load for longer and longer until its result is the wanted one. On a busy machine nothing may move in
// a short time.
func patiently(t *testing.T, spec Spec, wanted func(Result, error) bool) {
	t.Helper()
	for spec.For = 100 * time.Millisecond; ; spec.For *= 4 {
		r, err := Run(t.Context(), spec)
		if wanted(r, err) {
			return
		}
		if spec.For > 5*time.Second {
			t.Errorf("%+v: %+v, %v", spec, r, err)
			return
		}
	}
}

// TestRun: every kind of traffic reaches the server, and is counted.
func TestRun(t *testing.T) {
	s, err := Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx) }()
	for _, kind := range []Kind{Upload, Download, Connect, Fresh, Kept, FirstByte, Fetch, Echo, Datagrams} {
		patiently(t, Spec{Kind: kind, Addr: fmt.Sprintf("127.0.0.1:%d", s.Port()), Streams: 2, Size: 3 * block / 2},
			func(r Result, err error) bool { return err == nil && r.Value > 0 && (kind != Echo || r.P99 >= r.Value) })
	}
	if _, err := Run(t.Context(), Spec{Kind: "none"}); err == nil {
		t.Error("an unknown load has no error")
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// TestKeep: idle connections stay open until the end, and ready is called when all are open.
func TestKeep(t *testing.T) {
	s, err := Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx) }()
	ready := false
	err = Keep(ctx, Spec{Addr: fmt.Sprintf("127.0.0.1:%d", s.Port()), Streams: 20}, func() { ready = true; stop() })
	if err != nil || !ready {
		t.Errorf("ready %v, %v", ready, err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// TestQuestions: a response without an address is an error.
func TestQuestions(t *testing.T) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	mux := dns.NewServeMux()
	mux.HandleFunc("here.", func(w dns.ResponseWriter, q *dns.Msg) {
		m := new(dns.Msg).SetReply(q)
		m.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: "here.", Rrtype: dns.TypeA, Class: dns.ClassINET},
			A: net.IPv4(10, 0, 0, 1)}}
		_ = w.WriteMsg(m)
	})
	server := &dns.Server{PacketConn: conn, Handler: mux}
	go func() { _ = server.ActivateAndServe() }()
	t.Cleanup(func() { _ = server.Shutdown() })
	spec := Spec{Kind: DNS, Addr: conn.LocalAddr().String(), Streams: 2, Name: "here", For: 100 * time.Millisecond}
	patiently(t, spec, func(r Result, err error) bool { return err == nil && r.Total >= r.Count })
	spec.Name = "nowhere"
	if r, err := Run(t.Context(), spec); err == nil {
		t.Errorf("a name that nobody has: %+v", r)
	}
}

// TestSearch: the search finds the rate at which a way starts to lose datagrams, and ends when the sender reaches its
// limit.
func TestSearch(t *testing.T) {
	for _, limit := range []float64{3e3, 123456, 9e5} {
		best, err := search(lowest, highest, func(rate float64) (trial, error) {
			sent := int(rate)
			return trial{wanted: rate, sent: sent, got: min(sent, int(limit)), took: time.Second}, nil
		})
		if err != nil || best.rate() > limit || best.rate() < limit/precise {
			t.Errorf("limit %.0f: found %.0f, %v", limit, best.rate(), err)
		}
	}
	best, err := search(lowest, highest, func(rate float64) (trial, error) {
		sent := int(min(rate, 2e5))
		return trial{wanted: rate, sent: sent, got: sent, took: time.Second}, nil
	})
	if err != nil || best.rate() != 2e5 {
		t.Errorf("a sender of 200,000: found %.0f, %v", best.rate(), err)
	}
	if _, err := search(lowest, highest, func(rate float64) (trial, error) {
		return trial{wanted: rate, sent: int(rate), took: time.Second}, nil
	}); err == nil {
		t.Error("a way that loses all has a rate")
	}
}

func TestBusy(t *testing.T) {
	got, err := busyOf([]byte("cpu  100 20 3 4000 50 6 7 8 9 10"))
	if err != nil || math.Abs(got-1.36) > 1e-9 {
		t.Errorf("%v, %v", got, err)
	}
	for _, bad := range []string{"", "cpu 1 2", "cpu0 1 2 3 4 5 6 7", "cpu a b c d e f g h"} {
		if _, err := busyOf([]byte(bad)); err == nil {
			t.Errorf("%q is taken", bad)
		}
	}
}

// TestMoving: intervals in which nothing moved are left out; two readings alone give the mean.
func TestMoving(t *testing.T) {
	var readings []reading
	for i, done := range []int64{0, 10, 12, 12, 12, 12, 12, 24} {
		readings = append(readings, reading{done: done, at: time.Duration(i) * time.Second})
	}
	if got := moving(readings); got != 10 {
		t.Errorf("%v per second, want 10", got)
	}
	if got := moving([]reading{readings[0], readings[6]}); got != 2 {
		t.Errorf("%v per second, want 2", got)
	}
}
