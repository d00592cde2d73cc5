package shim

import (
	"io/fs"
	"sync/atomic"
	"syscall"
)

// kernelKills finds out whether the kernel may have killed a container for memory. Without a control group for the
// container, an account can only read how many processes the kernel has killed on the whole machine.
type kernelKills struct {
	before    string // that number at the container's start
	requested atomic.Bool
}

// begin is called when the container starts. root is the machine's file system.
func (k *kernelKills) begin(root fs.FS) { k.before = countKills(root) }

// noteSignal is called for each signal that the shim is asked to send.
func (k *kernelKills) noteSignal(sig syscall.Signal) {
	if sig == syscall.SIGKILL {
		k.requested.Store(true)
	}
}

// explain returns the likely cause of a container's exit code, or "" if that is not the kernel.
func (k *kernelKills) explain(root fs.FS, code int) string {
	wasKilled := code == 128+int(syscall.SIGKILL)
	if !wasKilled || k.requested.Load() || countKills(root) == k.before {
		return ""
	}
	return "probably out of memory: the kernel has killed processes on this machine since the container started"
}

func countKills(root fs.FS) string {
	data, _ := fs.ReadFile(root, "proc/vmstat") // without it, the number never changes
	return value(data, "oom_kill ")
}
