package shim

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// prepare mounts the root file system at its place in the bundle. The shim has a mount namespace of its own, with which
// the mount ends.
func (n *Native) prepare(dir string) error {
	if n.HideCgroups {
		const cgroups = "/sys/fs/cgroup"
		err := unix.Mount("none", cgroups, "tmpfs", unix.MS_RDONLY, "")
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("hide %s: %w", cgroups, err)
		}
	}
	return n.mountRoot(dir, filepath.Join(dir, BundleDir, "rootfs"))
}

// SignalNative sends a signal to the first process of a container that runs without a kernel of its own. It needs no
// shim, and no runtime. A container that has ended is no error.
func SignalNative(dir string, sig syscall.Signal) error {
	data, err := os.ReadFile(filepath.Join(dir, pidFile))
	if err != nil {
		return nil
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil {
		return err
	}
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(process)
	// Another process may have its number meanwhile: only the container's has its folder mounted.
	mounts, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
	if err != nil || !strings.Contains(string(mounts), "/"+filepath.Base(dir)+"/") {
		return nil
	}
	if err := unix.PidfdSendSignal(process, sig, nil, 0); !errors.Is(err, unix.ESRCH) {
		return err
	}
	return nil
}
