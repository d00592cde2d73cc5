package netstack

import (
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/lib/polltest"
)

// A thousand published ports need some kilobytes each. If the process cannot open more files, the other ports are
// reported, and opened once that is possible.
func TestManyPorts(t *testing.T) {
	const first, ports, perPort = 20000, 1000, 16 << 10
	w := newTestWorld(t)
	n := w.node("100.127.0.1", nil)
	task := w.task(n, "10.1.0.10")
	task.echoTCP(t, 80)
	publish := func(count int) {
		tables := &Tables{Networks: []Network{w.testNetwork(n.self)}}
		for i := range count {
			tables.Ports = append(tables.Ports,
				Port{Protocol: "tcp", Port: uint16(first + i), Target: 80, Backends: []PortBackend{{Addr: task.addr}}})
		}
		n.set(tables)
	}
	publish(1)
	who(t, dialPublished(t, first))
	before := memoryInUse()
	publish(ports)
	if got := memoryInUse() - before; got > ports*perPort {
		t.Errorf("%d ports take %d KiB", ports, got>>10)
	}
	who(t, dialPublished(t, first+ports-1))
	publish(1)

	lift := limitFiles(t, 100)
	publish(ports)
	polltest.Until(t, "most of the ports are reported",
		func() bool { return n.errors.Load() != nil && len(*n.errors.Load()) > ports/2 })
	for port, why := range *n.errors.Load() {
		if !strings.Contains(why, "too many open files: raise the limit") {
			t.Errorf("%s: %s", port, why)
		}
	}
	publish(ports / 20) // there is room again, and the port that was open before still is
	who(t, dialPublished(t, first))
	lift()
	publish(ports)
	who(t, dialPublished(t, first+ports-1))
}

// limitFiles lets this process open only some more files until lift is called.
func limitFiles(t *testing.T, more int) (lift func()) {
	t.Helper()
	var was syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	limit := was
	limit.Cur = uint64(len(open) + more)
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	lift = func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(lift)
	return lift
}

// memoryInUse includes the goroutines' stacks.
func memoryInUse() int64 {
	heap := heapInUse()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return heap + int64(m.StackInuse)
}
