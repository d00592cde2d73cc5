package site

import (
	"encoding/binary"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

func limitOf(rate string) *rateLimit { return rateLimitOf(&sitespec.Site{Host: "a.test", Rate: rate}) }

// numbered returns a different client for each number.
func numbered(i int) netip.Addr {
	var addr [16]byte
	binary.BigEndian.PutUint64(addr[:], 0x2001_0db8<<32|uint64(i))
	return netip.AddrFrom16(addr)
}

// admitted returns how many of some simultaneous requests get a token.
func (bs *buckets) admitted(limit *rateLimit, client netip.Addr, requests int) (n int) {
	for range requests {
		if wait, _ := bs.take(limit, client); wait == 0 {
			n++
		}
	}
	return n
}

func TestBucket(t *testing.T) {
	type step struct {
		after      time.Duration
		send, want int
	}
	for name, c := range map[string]struct {
		rate  string
		steps []step
	}{
		"at once, then evenly":   {"10/m", []step{{0, 11, 10}, {6*time.Second - 1, 1, 0}, {1, 2, 1}}},
		"no savings":             {"10/m", []step{{0, 1, 1}, {time.Hour, 99, 10}}},
		"refusals cost nothing":  {"10/m", []step{{0, 1000, 10}, {30 * time.Second, 1000, 5}}},
		"one an hour":            {"1/h", []step{{0, 2, 1}, {59 * time.Minute, 1, 0}, {time.Minute, 2, 1}}},
		"an uneven interval":     {"7/s", []step{{0, 8, 7}, {time.Second, 8, 7}}},
		"a page with its assets": {"600/m", []step{{0, 80, 80}}},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				bs := newBuckets()
				for i, s := range c.steps {
					<-time.After(s.after)
					if got := bs.admitted(limitOf(c.rate), numbered(0), s.send); got != s.want {
						t.Errorf("step %d admits %d of %d requests, want %d", i, got, s.send, s.want)
					}
				}
			})
		})
	}
}

func TestClientsOfBuckets(t *testing.T) {
	for pair, same := range map[[2]string]bool{
		{"192.0.2.1", "192.0.2.2"}:              false,
		{"192.0.2.1", "::ffff:192.0.2.1"}:       true,
		{"2001:db8::1", "2001:db8::ffff:0:0:2"}: true,
		{"2001:db8::1", "2001:db8:0:1::1"}:      false,
		{"0.0.0.0", "::"}:                       false,
	} {
		bs, limit := newBuckets(), limitOf("1/h")
		bs.take(limit, netip.MustParseAddr(pair[0]))
		if wait, _ := bs.take(limit, netip.MustParseAddr(pair[1])); (wait > 0) != same {
			t.Errorf("%s: the second waits %v", pair, wait)
		}
	}
}

// TestMillionClients: a flood takes bounded memory, shuts no new client out, and does not free one that keeps trying.
func TestMillionClients(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	bubbletest.Test(t, func(t *testing.T) {
		bs, limit, before := newBuckets(), limitOf("1/h"), heap()
		guesser := numbered(0)
		bs.take(limit, guesser)
		for i := 1; i <= 1_000_000; i++ {
			if bs.admitted(limit, numbered(i), 1) != 1 || len(bs.all) > maxBuckets {
				t.Fatalf("client %d is refused, or the table has grown to %d", i, len(bs.all))
			}
			if i%1000 == 0 {
				<-time.After(time.Millisecond)
				if bs.admitted(limit, guesser, 1) != 0 {
					t.Fatalf("%d clients have displaced one that is active", i)
				}
			}
		}
		grown := heap() - before
		t.Logf("%d buckets take %d KiB", len(bs.all), grown>>10)
		if grown > 5<<20 {
			t.Error("that is more than 5 MiB")
		}
		<-time.After(time.Hour)
		bs.take(limit, guesser)
		if len(bs.all) != 1 {
			t.Errorf("%d buckets are left an hour later", len(bs.all))
		}
	})
}

func TestFullBucketsGoFirst(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		bs, slow, fast := newBuckets(), limitOf("1/h"), limitOf("10/s")
		bs.take(slow, numbered(0))
		for i := range 2 * maxBuckets {
			if i%1000 == 0 {
				<-time.After(100 * time.Millisecond)
			}
			bs.take(fast, numbered(i))
		}
		if bs.admitted(slow, numbered(0), 1) != 0 {
			t.Error("the oldest bucket was dropped, although others were full")
		}
	})
}
