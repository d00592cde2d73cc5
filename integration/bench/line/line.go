package line

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	mtu = 1500
	// A line with more than crowd packets on it moves them in batches, one every grain, to save processor time. Fewer
	// packets are moved at their exact times.
	crowd = 32
	grain = 500 * time.Microsecond
	// patience is how long Run may take to notice the end of its context.
	patience = 100 * time.Millisecond
)

// Line passes IP packets between two devices.
type Line struct {
	// queues[i] has the packets that were read from ends[i].
	ends   [2]int
	queues [2]*queue
	spare  [][]byte

	noUDP   atomic.Bool
	carried atomic.Int64
}

// Open creates a TUN device with the given name in each of two network namespaces, which are given by their paths. Run
// must follow.
func Open(s Shape, device, a, b string) (*Line, error) {
	one, err := tun(a, device)
	if err != nil {
		return nil, err
	}
	two, err := tun(b, device)
	if err != nil {
		return nil, errors.Join(err, unix.Close(one))
	}
	return between(s, one, two), nil
}

// between returns a line between two non-blocking descriptors.
func between(s Shape, a, b int) *Line {
	return &Line{ends: [2]int{a, b}, queues: [2]*queue{newQueue(s, 1), newQueue(s, 2)}}
}

func tun(space, name string) (fd int, err error) {
	ns, err := os.Open(space)
	if err != nil {
		return 0, err
	}
	defer ns.Close()
	request, err := unix.NewIfreq(name)
	if err != nil {
		return 0, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // for good: the thread ends with the goroutine
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
			fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		}
	}()
	<-done
	if err != nil {
		return 0, fmt.Errorf("open /dev/net/tun in %s: %w", space, err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return 0, errors.Join(fmt.Errorf("create the device %s: %w", name, err), unix.Close(fd))
	}
	return fd, nil
}

// Run moves packets until ctx ends, and then removes the devices.
func (l *Line) Run(ctx context.Context) error {
	defer unix.Close(l.ends[0])
	defer unix.Close(l.ends[1])
	readable := []unix.PollFd{{Fd: int32(l.ends[0]), Events: unix.POLLIN}, {Fd: int32(l.ends[1]), Events: unix.POLLIN}}
	for begin := time.Now(); ctx.Err() == nil; {
		if err := l.move(time.Since(begin)); err != nil {
			return err
		}
		now := time.Since(begin)
		watch, wait := readable, min(l.queues[0].wait(now), l.queues[1].wait(now), patience)
		if len(l.queues[0].packets)+len(l.queues[1].packets) > crowd {
			watch, wait = nil, grain
		}
		timeout := unix.NsecToTimespec(int64(wait))
		if _, err := unix.Ppoll(watch, &timeout, nil); err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for packets: %w", err)
		}
	}
	return nil
}

// move delivers the packets that have arrived, and reads those that the ends have sent.
func (l *Line) move(now time.Duration) error {
	for i, q := range l.queues {
		for data := q.take(now); data != nil; data = q.take(now) {
			_, _ = unix.Write(l.ends[1-i], data) // a device that is down loses packets
			l.carried.Add(int64(len(data)))
			l.spare = append(l.spare, data[:mtu])
		}
	}
	for i, q := range l.queues {
		for {
			if len(l.spare) == 0 {
				l.spare = append(l.spare, make([]byte, mtu))
			}
			last := len(l.spare) - 1
			n, err := unix.Read(l.ends[i], l.spare[last])
			if errors.Is(err, unix.EAGAIN) {
				break
			} else if err != nil {
				return fmt.Errorf("read a packet: %w", err)
			}
			if data := l.spare[last][:n]; !(l.noUDP.Load() && isUDP(data)) && q.put(now, data) {
				l.spare = l.spare[:last]
			}
		}
	}
	return nil
}

// isUDP reports whether a packet is UDP over IPv4. The hosts have no IPv6 addresses.
func isUDP(p []byte) bool { return len(p) >= 20 && p[0]>>4 == 4 && p[9] == unix.IPPROTO_UDP }

// BlockUDP makes the line drop all UDP from now on, like a firewall.
func (l *Line) BlockUDP() { l.noUDP.Store(true) }

// Drain waits until the line is nearly silent: a proxy goes on sending from its buffers after its client has left.
func (l *Line) Drain(ctx context.Context) error {
	for {
		before := l.carried.Load()
		if err := ctxtime.Sleep(ctx, 2*l.queues[0].shape.RTT+50*time.Millisecond); err != nil {
			return fmt.Errorf("the line does not fall silent: %w", err)
		}
		if l.carried.Load()-before < 2*mtu {
			return nil
		}
	}
}
