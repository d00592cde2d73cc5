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

// CheckCommand returns a process that tries what launchers do, and with supervised also what supervisors do. It has to
// be started in a user namespace. If it fails, the reason is on its standard error.
func CheckCommand(supervised bool) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe")
	cmd.Args, cmd.SysProcAttr = []string{checkName}, &syscall.SysProcAttr{Cloneflags: Namespaces}
	if supervised {
		cmd.Args = append(cmd.Args, "supervised")
	}
	return cmd
}

func check(supervised bool) error {
	if _, err := cloneMount("/", unix.AT_RECURSIVE, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}); err != nil {
		if errors.Is(err, unix.ENOSYS) {
			return errors.New("it needs Linux 5.12 or later")
		}
		return fmt.Errorf("mounts are not allowed in a user namespace: %w", err)
	}
	if supervised {
		child := CheckCommand(false) // it stops before it does anything
		child.SysProcAttr = &syscall.SysProcAttr{Ptrace: true}
		if err := child.Start(); err != nil {
			return fmt.Errorf("it pretends users by ptrace, which is not allowed (kernel.yama.ptrace_scope): %w", err)
		}
		_ = child.Process.Kill()
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("containers cannot have a /proc, as where parts of the machine's are hidden: %w", err)
	}
	if err := unix.PivotRoot("/proc", "/proc"); err != nil {
		return fmt.Errorf("containers cannot have a root of their own, as in an initramfs: %w", err)
	}
	allow := []byte{unix.BPF_RET, 0, 0, 0, 0, 0, 0xff, 0x7f}
	return install([][]byte{allow})
}
