package shim

import (
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/skiptest"
)

// Memory of a process counts when it is used, also if it belongs to a file that is only in memory.
func TestUsage(t *testing.T) {
	const size = 64 << 20
	u := Usage{Pid: os.Getpid()}
	before, err := u.Read(0)
	if err != nil {
		t.Fatal(err)
	}
	for name, flags := range map[string]int{"own": unix.MAP_PRIVATE, "shared": unix.MAP_SHARED} {
		data, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, flags|unix.MAP_ANONYMOUS)
		if err != nil {
			t.Fatal(err)
		}
		if now, err := u.Read(0); err != nil || now > before+size/2 {
			t.Errorf("%s, unused: %d after %d, %v", name, now, before, err)
		}
		for i := 0; i < size; i += os.Getpagesize() {
			data[i] = 1
		}
		if now, err := u.Read(0); err != nil || now < before+size*9/10 || now > before+size*3/2 {
			t.Errorf("%s: %d after %d, %v", name, now, before, err)
		}
		if err := unix.Munmap(data); err != nil {
			t.Error(err)
		}
	}
}

// What a process has in common with its children counts once.
func TestUsageOfTree(t *testing.T) {
	child := exec.Command(skiptest.Program(t, "sleep", "coreutils"), "600")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = child.Process.Kill()
		_ = child.Wait()
	}()
	u := Usage{Pid: os.Getpid()}
	rough, err := u.Read(1 << 40)
	if err != nil {
		t.Fatal(err)
	}
	exact, err := u.Read(0)
	if err != nil || exact == 0 || exact > rough+8<<20 {
		t.Errorf("%d exactly, %d roughly, %v", exact, rough, err)
	}
	gone := Usage{Pid: child.Process.Pid}
	_ = child.Process.Kill()
	_ = child.Wait()
	if n, err := gone.Read(0); err == nil {
		t.Errorf("an ended process uses %d", n)
	}
}
