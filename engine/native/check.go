package native

import (
	"errors"
	"fmt"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// checkName is argv[0] of the process that tries what a container needs.
const checkName = "meshswarm-native-check"

// What CheckCommand tries. Each includes those before it.
const (
	// TrySandbox is what every runtime with namespaces does: it sets a network's sysctls, and mounts.
	TrySandbox = "sandbox"
	// TryProc mounts a /proc, as crun and runc do.
	TryProc = "proc"
	// TryLauncher is what this package's launchers do.
	TryLauncher = "launcher"
)

// CheckCommand returns a process that tries what a runtime needs. It has to be started in a user namespace. If it
// fails, the reason is on its standard error.
func CheckCommand(try string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = []string{checkName, try}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET}
	if try == TryLauncher {
		cmd.SysProcAttr.Cloneflags |= Namespaces
	}
	return cmd
}

func check(try string) error {
	if err := unix.Access("/proc/sys/net/ipv4/ping_group_range", unix.W_OK); errors.Is(err, unix.EROFS) {
		return errors.New("/proc/sys is read-only, as in most containers, so networks cannot be set up")
	}
	if err := unix.Mount("tmpfs", "/dev", "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("mounts are not allowed in a user namespace: %w", err)
	}
	if try == TrySandbox {
		return nil
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("containers cannot have a /proc, as where parts of the machine's are hidden: %w", err)
	}
	if try == TryProc {
		return nil
	}
	if _, err := cloneMount("/", unix.AT_RECURSIVE, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}); err != nil {
		if errors.Is(err, unix.ENOSYS) {
			return errors.New("the native runtime needs Linux 5.12 or later")
		}
		return fmt.Errorf("mounts are not allowed in a user namespace: %w", err)
	}
	if err := unix.PivotRoot("/proc", "/proc"); err != nil {
		return fmt.Errorf("containers cannot have a root of their own, as in an initramfs: %w", err)
	}
	allow := []byte{unix.BPF_RET, 0, 0, 0, 0, 0, 0xff, 0x7f}
	return runAll(installFilters([][]byte{allow}))
}
