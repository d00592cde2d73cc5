package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// cpuPeriod is the kernel's default period for a quota of processor time, in microseconds.
const cpuPeriod = 100_000

// Throttle makes the processor and the disk of one machine slow, with control groups of version 1. A node with the
// built-in engine shares the limits with its tasks.
type Throttle struct {
	t          testing.TB
	cpu, blkio string // the control groups
	disk       Disk
}

// NewThrottledMachines is like NewMachinesWithEngines, and also returns a Throttle for each of Nodes, without limits
// yet. Each node has a disk of its own, so that a limit delays nothing else through a shared journal.
func NewThrottledMachines(t testing.TB, n int) (*Machines, []*Throttle) {
	t.Helper()
	AsRoot(t, "create control groups")
	throttles := make([]*Throttle, n)
	for i := range throttles { // first, so that the groups are removed after the nodes
		throttles[i] = &Throttle{t: t, cpu: newGroup(t, "cpu"), blkio: newGroup(t, "blkio")}
	}
	s := NewMachinesWithEngines(t, n)
	for i, th := range throttles {
		const enter = `echo $$ >"$0/cgroup.procs" && echo $$ >"$1/cgroup.procs" && shift && exec "$@"`
		s.Nodes[i].Wrapper = []string{"sh", "-c", enter, th.cpu, th.blkio}
		th.disk = s.MountDisk(i + 1)
		t.Cleanup(th.Lift)
	}
	return s, throttles
}

// newGroup creates a control group that lasts until the test ends.
func newGroup(t testing.TB, controller string) string {
	t.Helper()
	group, err := os.MkdirTemp(filepath.Join("/sys/fs/cgroup", controller), tempPrefix())
	if err != nil {
		skiptest.Lacks(t, "no control group of version 1 can be made here: %v", err)
	}
	t.Cleanup(func() { removeGroup(t, group) })
	return group
}

// LimitProcessor limits the machine to a percentage of one core.
func (th *Throttle) LimitProcessor(percent int) {
	th.set(th.cpu, "cpu.cfs_quota_us", cpuPeriod*percent/100)
}

// LimitWrites limits the requests that write to the machine's disk. One synced transaction needs several.
func (th *Throttle) LimitWrites(perSecond int) {
	th.set(th.blkio, "blkio.throttle.write_iops_device", th.disk.device, perSecond)
}

// StallDisk makes writes hang until the returned function or Lift is called.
func (th *Throttle) StallDisk() (end func()) {
	const bytesPerSecond = 100 // a page takes 40 s, so even a killed test leaves nothing hanging forever
	th.limitBytes(bytesPerSecond)
	return func() { th.limitBytes(0) }
}

func (th *Throttle) limitBytes(perSecond int) {
	th.set(th.blkio, "blkio.throttle.write_bps_device", th.disk.device, perSecond)
}

// Lift ends all limits.
func (th *Throttle) Lift() {
	th.set(th.cpu, "cpu.cfs_quota_us", -1)
	th.LimitWrites(0)
	th.limitBytes(0)
}

func (th *Throttle) set(group, file string, words ...any) {
	noteFault(th.disk.dir, time.Now(), aftermath)
	if err := os.WriteFile(filepath.Join(group, file), fmt.Appendln(nil, words...), 0); err != nil {
		th.t.Error(err)
	}
}
