//go:build linux

// Package apparmor keeps the machine's AppArmor profiles away from the programs in an image.
//
// When an unconfined process executes a file, AppArmor attaches the profile that matches the file's path, even if that
// path is in a container. A profile with flags=(unconfined) does not prevent this. So containers run in Profile, which
// allows everything, and which every program that they execute inherits. Only root can load it.
package apparmor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// Name is the name of Profile.
const Name = "meshswarm-task"

// Profile is the profile of containers. It matches no path. Its ABI is one that all current parsers know, and under
// which the kernel does not mediate what was added later, such as user namespaces and io_uring.
const Profile = "abi <abi/3.0>, profile " + Name + " flags=(attach_disconnected,mediate_deleted) { capability, " +
	"network, unix, dbus, signal, ptrace, mount, umount, pivot_root, /{,**} rwlkmix, }"

// attributes is the directory with the AppArmor state of the calling thread.
const attributes = "/proc/thread-self/attr/apparmor/"

// profilesDir has a directory NAME.NUMBER for each loaded profile. Unlike the file "profiles", any account may read it.
const profilesDir = "/sys/kernel/security/apparmor/policy/profiles"

// Errors of Check.
var (
	// ErrNotLoaded means that the kernel does not have Profile.
	ErrNotLoaded = errors.New("the AppArmor profile " + Name + " is not loaded")
	// ErrStacked means that the kernel lets a program leave the unconfined state only if it has a profile of its own.
	ErrStacked = errors.New("kernel.apparmor_restrict_unprivileged_unconfined keeps this program out of " + Name)
)

// Label returns the profile of the calling thread with its mode, such as "docker-default (enforce)", or "unconfined".
// It is empty if AppArmor is off.
func Label() string {
	text, _ := os.ReadFile(attributes + "current")
	return strings.TrimSpace(string(text))
}

// isUnconfined reports whether profiles attach by path to what a process with this label executes. Under any other
// label, the rules of that profile decide, which are its author's choice.
func isUnconfined(label string) bool {
	return label == "unconfined" || strings.HasSuffix(label, " (unconfined)")
}

// isMissing reports whether the kernel's list lacks Profile. A request for a missing profile would put a denial into
// the machine's audit log. If the list cannot be read, only such a request can tell.
func isMissing() bool {
	loaded, err := os.ReadDir(profilesDir)
	return err == nil && !slices.ContainsFunc(loaded, func(profile os.DirEntry) bool {
		return strings.HasPrefix(profile.Name(), Name+".")
	})
}

// Start calls start, whose processes then run in Profile if Check allows that, and otherwise as they would without it.
// They must not have a parent-death signal, because the thread that starts them ends.
func Start(start func() error) error {
	if !isUnconfined(Label()) || isMissing() {
		return start()
	}
	return onOwnThread(func() error {
		_ = os.WriteFile(attributes+"exec", []byte("exec "+Name), 0) // Check reports the failure
		return start()
	})
}

// Check returns an error if the machine's profiles would attach to the programs below a process from Start.
func Check() error {
	if !isUnconfined(Label()) {
		return nil
	}
	if isMissing() {
		return ErrNotLoaded
	}
	return onOwnThread(func() error {
		err := os.WriteFile(attributes+"current", []byte("changeprofile "+Name), 0)
		switch {
		case errors.Is(err, syscall.ENOENT):
			return ErrNotLoaded
		case err != nil:
			return fmt.Errorf("enter the AppArmor profile %s: %w", Name, err)
		case strings.Contains(Label(), "//&"):
			return ErrStacked
		}
		return nil
	})
}

// Load gives Profile to the kernel, which keeps it until the machine restarts. It needs root.
func Load(ctx context.Context) error {
	parser, err := Parser()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, parser, "--replace", "--skip-cache")
	cmd.Stdin = strings.NewReader(Profile)
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", parser, err, bytes.TrimSpace(said))
	}
	return nil
}

// Parser returns the path of the program that loads profiles. The PATH of cron and of an account lacks its directory.
func Parser() (string, error) {
	for _, path := range []string{"/usr/sbin/apparmor_parser", "/sbin/apparmor_parser"} {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return exec.LookPath("apparmor_parser")
}

// onOwnThread calls f on a thread that ends afterwards, with whatever f has changed about it.
func onOwnThread(f func() error) error {
	result := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if syscall.Gettid() != os.Getpid() {
			result <- f()
			return
		}
		// The main thread never ends, and stands for the process. While it is locked here, f gets another.
		defer runtime.UnlockOSThread()
		result <- onOwnThread(f)
	}()
	return <-result
}
