// Package userns has what the built-in container engine needs of user namespaces: whether this account can use them,
// the users that it can have in one, and the removal of these users' files.
//
// Some machines do not allow them. Others (Ubuntu 24.04) let every account make one, but AppArmor takes away all rights
// inside. Only a try finds that out: Check starts this program in new namespaces, where it brings up the loopback
// device.
package userns

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Values of argv[0]: of the process in the new namespaces, and of one that does nothing.
const (
	childName = "meshswarm-userns"
	idleName  = "meshswarm-idle"
)

// Errors of Check.
var (
	// ErrNoRights means that a user namespace can be made, but that it gives no rights.
	ErrNoRights = errors.New("user namespaces can be made, but give no rights")
	// ErrRefused is the answer of a seccomp filter, of a security module, or of Debian's switch for accounts.
	ErrRefused = errors.New("this account may not use user namespaces")
)

func init() {
	await()
	if len(os.Args) == 2 && os.Args[0] == removeName {
		remove(os.Args[1])
	}
	if len(os.Args) == 1 && os.Args[0] == idleName {
		os.Exit(0)
	}
	if len(os.Args) != 1 || os.Args[0] != childName {
		return
	}
	if err := LoopbackUp(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Idle returns a command that ends at once, for trying whether and how a copy of this program can be started.
func Idle(program string) *exec.Cmd {
	return &exec.Cmd{Path: program, Args: []string{idleName}}
}

// Check returns nil if this account can make a user namespace with a network of its own, and configure that network.
func Check() error {
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = []string{childName}
	var text bytes.Buffer
	cmd.Stderr = &text
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	err := cmd.Run()
	if _, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Errorf("%w: %s", ErrNoRights, strings.TrimSpace(text.String()))
	}
	return explain(err)
}

// explain says what the kernel means by its refusal to start a process in a new user namespace.
func explain(err error) error {
	errno, _ := errors.AsType[syscall.Errno](err)
	switch {
	case err == nil:
		return nil
	case errno == unix.ENOSPC:
		return errors.New("user or network namespaces are switched off, or used up")
	case errno == unix.EPERM, errno == unix.EACCES:
		return ErrRefused
	}
	return fmt.Errorf("make a user namespace: %w", err)
}

// LoopbackUp brings up the device lo, which takes the right to configure the network.
func LoopbackUp() error {
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(s)
	req, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	req.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(s, unix.SIOCSIFFLAGS, req); err != nil {
		return fmt.Errorf("bring up lo: %w", err)
	}
	return nil
}
