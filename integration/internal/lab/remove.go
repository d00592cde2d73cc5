package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// tempPrefix begins the names of this run's network namespaces, and of its directories for nodes. Their paths are
// short, because they contain sockets.
func tempPrefix() string { return "msw" + cmp.Or(os.Getenv(envParent), fmt.Sprint(os.Getpid())) + "-" }

// removeLeft removes the nodes and namespaces that this run's tests have left.
func removeLeft() (err error) {
	program := cmp.Or(os.Getenv(envBinary), filepath.Join(root(), defaultBinary))
	dirs, _ := filepath.Glob(filepath.Join(os.TempDir(), tempPrefix()+"*")) // the pattern is valid
	for _, dir := range dirs {
		if _, none := os.Stat(filepath.Join(dir, "lab.json")); none != nil {
			err = errors.Join(err, removeNode(dir))
		} else if out, failed := Command(program, nil, "lab", "down", "--force", "--dir", dir); failed != nil {
			err = errors.Join(err, fmt.Errorf("remove the lab in %s: %w: %s", dir, failed, out))
		}
	}
	namespaces, _ := filepath.Glob("/run/netns/" + tempPrefix() + "*")
	for _, path := range namespaces {
		if out, failed := Command("ip", nil, "netns", "del", filepath.Base(path)); failed != nil {
			err = errors.Join(err, fmt.Errorf("remove %s: %w: %s", path, failed, out))
		}
	}
	return err
}

// removeNode kills a node outside a lab, and removes its containers and its directory. Its data is in dir/d.
func removeNode(dir string) error {
	if err := killNode(dir); err != nil {
		return err
	}
	err := agent.Purge(context.Background(), filepath.Join(dir, "d"), "")
	_ = unix.Unmount(filepath.Join(dir, "d"), unix.MNT_DETACH) // if it had OwnDisk
	return errors.Join(err, userns.RemoveAll(dir))
}

func killNode(dir string) error {
	if !signalNode(dir, syscall.SIGKILL) {
		return nil
	}
	for deadline := time.Now().Add(time.Minute); signalNode(dir, 0) || locked(dir); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			return fmt.Errorf("the node in %s does not end", dir)
		}
	}
	return nil
}

// processOf returns the ID of the process of the node in dir, or 0 if it does not run.
func processOf(dir string) int {
	var owner struct{ PID int }
	if jsonfile.Read(filepath.Join(dir, "d", "lock"), &owner) != nil || owner.PID == 0 {
		return 0
	}
	// Another process may have this ID by now.
	cmd, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", owner.PID))
	if err != nil || !strings.Contains(string(cmd), dir) {
		return 0
	}
	return owner.PID
}

func signalNode(dir string, sig syscall.Signal) bool {
	pid := processOf(dir)
	if pid == 0 {
		return false
	}
	if sig != 0 {
		noteFault(dir, time.Now(), aftermath)
	}
	if sig == syscall.SIGSTOP || sig == syscall.SIGCONT { // no process can pass these on
		for _, agent := range Children(pid) {
			_ = syscall.Kill(agent, sig)
		}
	}
	return syscall.Kill(pid, sig) == nil
}

// locked reports whether a node's directory is locked. A process that dies loses its command line before its locks.
func locked(dir string) bool {
	f, err := os.Open(filepath.Join(dir, "d", "lock"))
	if err != nil {
		return false
	}
	defer f.Close()
	return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil
}
