package loads

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// datagramSize is the payload in bytes. It fits the smallest MTU of all ways.
	datagramSize = 1200
	// tolerated is the share that may be lost.
	tolerated = 0.001
	// Trials are between these rates, in datagrams per second. The search ends when the rates of a successful and a
	// failed one differ by less than this factor.
	lowest, highest = 1e3, 4e6
	precise         = 1.06
)

// datagrams searches for the highest rate with almost no loss.
func datagrams(ctx context.Context, spec Spec) (Result, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "udp", spec.Addr)
	if err != nil {
		return Result{}, err
	}
	defer conn.Close()
	try := func(rate float64) (trial, error) {
		var t trial
		// A single stall of the machine is not the way's fault.
		for range 2 {
			t, err = offer(ctx, conn.(*net.UDPConn), rate, spec.For/4)
			if err != nil || t.kept() {
				break
			}
		}
		return t, err
	}
	best, err := search(lowest, highest, try)
	if err != nil {
		return Result{}, err
	}
	gbit := float64(datagramSize) * 8 / 1e9
	return Result{Value: best.rate() * gbit, Count: float64(best.got) * gbit, CPU: best.cpu}, nil
}

// trial is the result of sending datagrams at one rate.
type trial struct {
	wanted    float64
	sent, got int
	took      time.Duration
	cpu       float64
}

func (t trial) rate() float64 { return float64(t.got) / t.took.Seconds() }

func (t trial) kept() bool { return float64(t.sent-t.got) <= tolerated*float64(t.sent) }

// short reports whether the sender itself could not reach the rate.
func (t trial) short() bool { return float64(t.sent)/t.took.Seconds() < t.wanted/precise }

// search doubles the rate until datagrams are lost, or the sender reaches its limit, and then narrows the range. It
// returns the best trial without loss.
func search(low, high float64, try func(rate float64) (trial, error)) (trial, error) {
	var best trial
	bad := high
	for rate := low * 16; bad/low > precise && low < high; {
		t, err := try(rate)
		if err != nil {
			return best, err
		}
		if t.kept() {
			if best.got == 0 || t.rate() > best.rate() {
				best = t
			}
			if t.short() {
				break
			}
			low = rate
		} else {
			bad = rate
		}
		if bad == high {
			rate = min(2*low, high)
		} else {
			rate = (low + bad) / 2
		}
	}
	if best.got == 0 {
		return best, fmt.Errorf("more than %.1f %% of datagrams lost at every rate from %.0f a second", tolerated*100,
			low)
	}
	return best, nil
}

// burst is the maximum number of datagrams that are sent at once: a late sender does not catch up all at once.
const burst = 64

// offer sends datagrams at a rate, and gets the number of those that have arrived.
func offer(ctx context.Context, c *net.UDPConn, rate float64, d time.Duration) (trial, error) {
	t := trial{wanted: rate}
	packet := make([]byte, datagramSize)
	packet[0] = opData
	binary.LittleEndian.PutUint64(packet[1:], rand.Uint64())
	cpu, err := Busy()
	if err != nil {
		return t, err
	}
	begin := time.Now()
	for skipped := 0; ; {
		t.took = time.Since(begin)
		if t.took >= d || ctx.Err() != nil {
			break
		}
		due := int(rate*t.took.Seconds()) - skipped - t.sent
		if due > burst {
			skipped += due - burst
			due = burst
		}
		for range due {
			if _, err := c.Write(packet); err != nil && !errors.Is(err, syscall.ECONNREFUSED) {
				return t, err
			}
			t.sent++
		}
		if due == 0 {
			// When a process has nothing else to do, Go's own timers wait for a millisecond.
			_ = unix.Nanosleep(&unix.Timespec{Nsec: 20_000}, nil)
		}
	}
	end, err := Busy()
	if err != nil {
		return t, err
	}
	t.cpu = end - cpu
	t.got, err = arrived(c, packet[:9])
	return t, err
}

// arrived requests the server's count until it no longer grows.
func arrived(c *net.UDPConn, packet []byte) (int, error) {
	ask := append([]byte{opCount}, packet[1:]...)
	b := make([]byte, 16)
	last := -1
	for deadline := time.Now().Add(dialTimeout); time.Now().Before(deadline); {
		if _, err := c.Write(ask); err != nil && !errors.Is(err, syscall.ECONNREFUSED) {
			return 0, err
		}
		if err := c.SetReadDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
			return 0, err
		}
		n, err := c.Read(b)
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, syscall.ECONNREFUSED) {
			return 0, err
		}
		if err != nil || n != len(b) || string(b[:8]) != string(packet[1:9]) {
			continue
		}
		now := int(binary.LittleEndian.Uint64(b[8:]))
		if now == last {
			return now, nil
		}
		last = now
		time.Sleep(2 * time.Millisecond)
	}
	return 0, errors.New("the server does not report how many datagrams have arrived")
}
