package shim

import (
	"os"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// Memory of a process counts when it is used, even if it belongs to a file that is only in memory.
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

// Go starts programs with vfork, so for a moment each child has all of this process' memory.
func TestUsageWhileStartingPrograms(t *testing.T) {
	const size = 128 << 20
	program := skiptest.Program(t, "true", "coreutils")
	data, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(data)
	u := Usage{Pid: os.Getpid()}
	alone, _ := u.Read(0)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 200 {
			_ = exec.Command(program).Run()
		}
	}()
	var most int64
	for {
		select {
		case <-done:
			if most < size || most > alone+size/2 {
				t.Errorf("up to %d MiB, and %d MiB without children", most>>20, alone>>20)
			}
			return
		default:
			used, _ := u.Read(0)
			most = max(most, used)
		}
	}
}

func TestVictims(t *testing.T) {
	for name, tt := range map[string]struct {
		files, limit int64
		want         []int
	}{
		"all fit":                  {0, 100, nil},
		"the largest is enough":    {0, 99, []int{3}},
		"several are too large":    {0, 30, []int{3, 2}},
		"mapped files count once":  {20, 100, nil},
		"files alone are too much": {101, 100, []int{3, 2, 1}},
	} {
		all := []footprint{{1, 10, 0}, {2, 20, 20}, {3, 50, 0}}
		if got := victims(all, tt.files, tt.limit); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

// Twelve processes share their memory. Each ends as soon as it has been read, except the first.
func TestNoVictimAmongEndingProcesses(t *testing.T) {
	const size = 1200
	var pids []int
	alive := map[int]bool{}
	for pid := range 12 {
		pids, alive[pid] = append(pids, pid), true
	}
	read := func(pid int) (anonymous, shared int64, err error) {
		if alive[pid] {
			anonymous = size / int64(len(alive))
		}
		if pid != 0 {
			delete(alive, pid)
		}
		return anonymous, 0, nil
	}
	if got := victims(certain(pids, read), 0, size); len(got) > 0 {
		t.Errorf("the victims are %v", got)
	}
	if got := victims(certain(pids, read), 0, size-1); len(got) != 1 || got[0] != 0 {
		t.Errorf("above the limit, the victims are %v", got)
	}
}
