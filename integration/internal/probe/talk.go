package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"
)

// talk NAME PAUSE: keeps a connection to the echo server at each address of a name, and sends a byte after every
// pause, until standard input ends. For each line there it waits for another answer on all connections, and prints
// their number, and the median and the longest round trip since the last line in nanoseconds. Any error ends it.
func talk(args []string) error {
	pause, err := time.ParseDuration(args[1])
	if err != nil {
		return err
	}
	addrs, err := net.LookupHost(args[0])
	if err != nil {
		return err
	}
	var mu sync.Mutex
	var trips []time.Duration
	answered := make([]chan struct{}, len(addrs))
	failed := make(chan error, len(addrs))
	for i, addr := range addrs {
		answered[i] = make(chan struct{})
		go func() {
			failed <- bounce(net.JoinHostPort(addr, "7000"), pause, func(took time.Duration) bool {
				mu.Lock()
				trips = append(trips, took)
				mu.Unlock()
				select {
				case answered[i] <- struct{}{}:
				default:
				}
				return true
			})
		}()
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		for _, next := range slices.Concat(answered, answered) { // the first may be to a byte from before the line
			select {
			case <-next:
			case err := <-failed:
				return err
			}
		}
		mu.Lock()
		all := trips
		trips = nil
		mu.Unlock()
		slices.Sort(all)
		fmt.Println(len(addrs), int64(all[len(all)/2]), int64(all[len(all)-1]))
	}
	return nil
}

// trips ADDR: prints the median of 5,000 round trips to an echo server, one after another, in nanoseconds.
func roundTrips(args []string) error {
	var trips []time.Duration
	err := bounce(args[0], 0, func(took time.Duration) bool {
		trips = append(trips, took)
		return len(trips) < 5000
	})
	slices.Sort(trips)
	if err == nil {
		fmt.Println(int64(trips[len(trips)/2]))
	}
	return err
}

// bounce sends a byte to an echo server again and again, on one connection.
func bounce(addr string, pause time.Duration, answered func(took time.Duration) (more bool)) error {
	c, err := net.DialTimeout("tcp", addr, time.Minute)
	if err != nil {
		return err
	}
	defer c.Close()
	for b := []byte{0}; ; time.Sleep(pause) {
		begin := time.Now()
		_ = c.SetDeadline(begin.Add(time.Minute))
		if _, err := c.Write(b); err != nil {
			return err
		}
		if _, err := io.ReadFull(c, b); err != nil {
			return err
		}
		if !answered(time.Since(begin)) {
			return nil
		}
	}
}
