package netstack

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

const (
	// sandboxPatience is how long a connection waits for sockets of the task's sandbox, which may be busy with another
	// request. After a failure the sandbox is left alone for sandboxPause. The stack connects meanwhile.
	sandboxPatience, sandboxPause = time.Second, 5 * time.Second
	// socketFileShare: sockets in the tasks' namespaces take one part in so many of the descriptors that this process
	// may open. The stack needs none, so the rest is left for clients.
	socketFileShare = 4
)

// kernelLink is a link's state for kernel sockets in its task's namespace.
type kernelLink struct {
	// severed is set if the task was fenced when its link was closed. Its unread data must then never be delivered.
	severed atomic.Bool
	// probe is set once another process has taken the link over.
	probe atomic.Pointer[linkProbe]
	// asking is a semaphore of capacity 1, held while sockets are requested from the sandbox.
	asking chan struct{}

	mu       sync.Mutex
	spare    map[int][]int // unconnected sockets by family
	failedAt time.Time
	closed   bool
}

// takesKernelConns reports whether the next connection to the task can use a kernel socket. It cannot if the fabric
// would drop the task's packets, because a kernel socket would bypass that check.
func (l *Link) takesKernelConns(t *tables) bool {
	available := l.cfg.Sockets.Support == tasksocket.Available
	handedOver := l.kernel.probe.Load() != nil
	routed := t.networks[l.cfg.NetworkID] != nil && !l.isFenced()
	return available && routed && !handedOver
}

// spareSocket returns an unconnected socket, which counts in fabric.socketFiles until the caller releases it.
func (l *Link) spareSocket(ctx context.Context, family int) (int, error) {
	k := &l.kernel
	if fd, ok := k.takeSpare(family); ok {
		return fd, nil
	}
	ctx, cancel := context.WithTimeout(ctx, sandboxPatience)
	defer cancel()
	select {
	case k.asking <- struct{}{}:
		defer func() { <-k.asking }()
	case <-ctx.Done():
		return -1, errNoKernelPath
	}
	for {
		if fd, ok := k.takeSpare(family); ok {
			return fd, nil
		}
		if !l.askSandbox(ctx, family) {
			return -1, errNoKernelPath
		}
	}
}

func (k *kernelLink) takeSpare(family int) (fd int, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	spare := k.spare[family]
	if len(spare) == 0 {
		return -1, false
	}
	k.spare[family] = spare[:len(spare)-1]
	return spare[len(spare)-1], true
}

// askSandbox requests a batch of spare sockets from the task's sandbox, and reports whether it succeeded.
func (l *Link) askSandbox(ctx context.Context, family int) bool {
	k := &l.kernel
	k.mu.Lock()
	paused := k.closed || time.Since(k.failedAt) < sandboxPause
	k.mu.Unlock()
	if paused || l.f.socketFiles.isUsedUp() {
		return false
	}
	// The caller's time may be nearly over, which would say nothing about the sandbox.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sandboxPatience)
	defer cancel()
	sockets, err := l.cfg.Sockets.Open(ctx, family)
	if err != nil {
		l.f.cfg.Logger.Debug("get sockets in a task's namespace", "component", "netstack", "task", l.cfg.TaskID,
			"err", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil || k.closed {
		k.failedAt = time.Now()
		closeSockets(sockets)
		return false
	}
	l.f.socketFiles.add(len(sockets))
	k.spare[family] = append(k.spare[family], sockets...)
	return true
}

// closeKernel closes the spare sockets of a link that is being closed, because they would keep the namespace alive.
// Connections stay open, so that the task's last data can be read.
func (l *Link) closeKernel() {
	k := &l.kernel
	k.severed.Store(l.isFenced())
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, spare := range k.spare {
		closeSockets(spare)
		l.f.socketFiles.release(len(spare))
	}
	k.spare, k.closed = nil, true
}

func closeSockets(fds []int) {
	for _, fd := range fds {
		_ = unix.Close(fd)
	}
}

// socketFiles counts the descriptors of the sockets in all tasks' namespaces. The last batch may exceed the limit.
type socketFiles struct {
	limit  int64
	used   atomic.Int64
	budget *budget.Account
}

// openFileLimit returns how many descriptors this process may open, or 0 if that is unknown.
func openFileLimit() int64 {
	var open unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &open)
	return int64(open.Cur)
}

// isUsedUp reports whether the sockets have reached their limit, or as many descriptors as are left for clients.
func (s *socketFiles) isUsedUp() bool {
	used := s.used.Load()
	return used >= s.limit || used >= s.budget.FreeFiles()
}

func (s *socketFiles) add(n int) {
	s.used.Add(int64(n))
	s.budget.SetAside(int64(n))
}

func (s *socketFiles) release(n int) { s.add(-n) }

// supportCollector reports how many tasks have each tasksocket.Support.
type supportCollector struct{ f *fabric }

var supportDesc = prometheus.NewDesc("meshswarm_netstack_tasks_count",
	"Local tasks by whether sites and host-mode ports reach them through kernel sockets: available, or why not.",
	[]string{"kernel_sockets"}, nil)

// Describe implements prometheus.Collector.
func (supportCollector) Describe(to chan<- *prometheus.Desc) { to <- supportDesc }

// Collect implements prometheus.Collector.
func (c supportCollector) Collect(to chan<- prometheus.Metric) {
	counts, seen := map[tasksocket.Support]int{tasksocket.Available: 0}, map[string]bool{}
	c.f.mu.Lock()
	for l := range c.f.attached {
		if !seen[l.cfg.TaskID] {
			seen[l.cfg.TaskID] = true
			counts[l.cfg.Sockets.Support]++
		}
	}
	c.f.mu.Unlock()
	for support, n := range counts {
		to <- prometheus.MustNewConstMetric(supportDesc, prometheus.GaugeValue, float64(n), string(support))
	}
}
