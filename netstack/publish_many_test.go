package netstack

import (
	"maps"
	"net"
	"os"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// A thousand published ports need little memory, and no goroutines. If the process cannot open more files, the other
// ports are reported, and opened once that is possible.
func TestManyPorts(t *testing.T) {
	const first, ports, perPort = 20000, 1000, 2 << 10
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

// A range leaves descriptors for connections and for other services, and a port of it that is in use fails alone.
func TestRangeLeavesRoom(t *testing.T) {
	const ports, fit = 4 * largeRange, 2 * largeRange
	inNamespace(t, func(t *testing.T) {
		w, memory := newTestWorld(t), budget.ForMemory(0)
		memory.SetAside(memory.FreeFiles() - newListenRound(memory).spared - fit)
		const first, single = 20000, 30000
		n := w.node("100.127.0.1", func(c *Config) { c.Budget = memory })
		task := w.task(n, "10.1.0.10")
		task.echoUDP(t, 80)
		for port := first + 1; port <= first+2*maxOwnerSearches; port++ {
			busy, err := net.ListenUDP("udp", &net.UDPAddr{Port: port})
			if err != nil {
				t.Fatal(err)
			}
			defer busy.Close()
		}
		tables := &Tables{Networks: []Network{w.testNetwork(n.self)}}
		add := func(service string, port uint16) {
			tables.Ports = append(tables.Ports, Port{
				Protocol: "udp", Port: port, Target: 80, Service: service, Backends: []PortBackend{{Addr: task.addr}},
			})
		}
		for i := range uint16(ports) {
			add("media", first+i)
		}
		add("dns", single)
		n.set(tables)
		polltest.Until(t, "ports are reported", func() bool { return n.errors.Load() != nil })
		causes := map[string]int{}
		for _, why := range *n.errors.Load() {
			causes[regexp.MustCompile(`in use by|in use|too many open files`).FindString(why)]++
		}
		want := map[string]int{
			"in use by": maxOwnerSearches, "in use": maxOwnerSearches,
			"too many open files": ports - fit - 2*maxOwnerSearches,
		}
		if !maps.Equal(causes, want) {
			t.Errorf("the causes are %v, want %v", causes, want)
		}
		for _, port := range []uint16{first, first + fit, single} {
			askUDP(t, dialUDPPort(t, loopback, port), "hello")
		}
	})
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
