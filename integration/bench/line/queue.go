package line

import (
	"math/rand/v2"
	"time"
)

// Shape describes a line. Both directions are alike.
type Shape struct {
	// RTT is the round-trip time of the empty line.
	RTT time.Duration
	// Loss is the share of packets that each direction loses, in percent.
	Loss float64
	// Rate is in Mbit/s.
	Rate float64
}

// queue is one direction of a line. Its times are durations since any fixed moment.
type queue struct {
	shape  Shape
	random *rand.Rand
	// free is when the last accepted packet has been sent.
	free    time.Duration
	packets []packet
}

type packet struct {
	data    []byte
	arrives time.Duration
}

func newQueue(s Shape, seed uint64) *queue {
	return &queue{shape: s, random: rand.New(rand.NewPCG(seed, 0))}
}

// put reports whether the packet will arrive. If so, the queue keeps data.
func (q *queue) put(now time.Duration, data []byte) bool {
	if q.free-now >= q.shape.RTT { // a bandwidth-delay product is waiting
		return false
	}
	q.free = max(q.free, now) + time.Duration(float64(len(data))*8e3/q.shape.Rate)
	if q.random.Float64()*100 < q.shape.Loss {
		return false
	}
	q.packets = append(q.packets, packet{data, q.free + q.shape.RTT/2})
	return true
}

// take returns the next packet that has arrived, or nil.
func (q *queue) take(now time.Duration) []byte {
	if q.wait(now) > 0 {
		return nil
	}
	data := q.packets[0].data
	q.packets = q.packets[1:]
	return data
}

// wait returns the time until the next packet arrives, or an hour if there is none.
func (q *queue) wait(now time.Duration) time.Duration {
	if len(q.packets) == 0 {
		return time.Hour
	}
	return max(0, q.packets[0].arrives-now)
}
