package supervisor

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/native/seccomp"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// supervise runs a program of programs_test.go as an emulated root, and returns its output.
func supervise(t *testing.T, cfg Config, name string) (output string, s *Supervisor) {
	t.Helper()
	if _, err := unix.ProcessVMReadv(os.Getpid(), nil, nil, 0); err == unix.EPERM {
		skiptest.Lacks(t, "a seccomp filter refuses process_vm_readv, as Docker's does")
	}
	s, err := New(cfg, func() int64 { return 1 << 20 })
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(s.proc)
	s.outside, s.owner = 0, filesOwner // as if the program were in a container
	profile := cfg.Profile()
	if cfg.Users {
		profile.Syscalls = append(profile.Syscalls, Corrections().Syscalls...)
	}
	filter, err := seccomp.Compile(profile)
	if err != nil {
		t.Fatal(err)
	}
	out, theirs, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	cmd := program("launch", name)
	cmd.Stdout, cmd.Stderr = theirs, theirs
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		runtime.LockOSThread()
		defer close(done)
		err := cmd.Start()
		_ = theirs.Close()
		if err != nil {
			t.Error(err)
			return
		}
		tracer, err := s.Trace(cmd.Process.Pid, specs.User{})
		_, _ = in.Write(filter)
		_ = in.Close()
		if err != nil {
			t.Error(err)
			return
		}
		tracer.Run(func(status unix.WaitStatus, _ Seen) {
			if status != 0 {
				t.Errorf("the program has ended with status %#x", status)
			}
		})
		if len(tracer.threads)+len(tracer.unknown)+tracer.cloning+len(s.users.all) > 0 {
			t.Errorf("left: threads %v, unknown %v, %d in clone, users %v", tracer.threads, tracer.unknown,
				tracer.cloning, s.users.all)
		}
	}()
	_ = out.SetReadDeadline(time.Now().Add(3 * time.Minute))
	text, err := io.ReadAll(out)
	if err != nil {
		t.Fatalf("a process hangs: %v: %s", err, text)
	}
	<-done
	return string(text), s
}

func program(args ...string) *exec.Cmd {
	return &exec.Cmd{Path: "/proc/self/exe", Args: append([]string{programName}, args...)}
}

// Random calls have the results that the kernel gives to a real root.
func TestSameAsLinux(t *testing.T) {
	if os.Getuid() != 0 {
		skiptest.Lacks(t, "needs root, to compare")
	}
	real, err := program("random").CombinedOutput()
	if err != nil || !bytes.Contains(real, []byte("operation not permitted")) {
		t.Fatalf("%v: %s", err, real)
	}
	emulated, _ := supervise(t, Config{Users: true}, "random")
	if diff := cmp.Diff(strings.Split(string(real), "\n"), strings.Split(emulated, "\n")); diff != "" {
		t.Errorf("Linux (-) and the supervisor (+):\n%.3000s", diff)
	}
}

func TestPrograms(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  Config
		want string
	}{
		"threads": {Config{Users: true}, "all threads: 7\nown thread: 9\nafter exec: 9 9 9\n"},
		"storm":   {Config{Users: true}, "wrong IDs: 0, signals: true\n"},
		"killed":  {Config{Users: true, Pids: 500}, "done\n"},
		"stopped": {Config{Users: true}, "stopped: true, continued: true\n"},
		"zombies": {Config{Pids: 60}, "resource temporarily unavailable: true\nafter waiting: <nil>\n"},
		"escape":  {Config{Pids: 60}, fmt.Sprintf("%v, %v\n", unix.EPERM, unix.ENOSYS)},
		"memory":  {Config{Memory: 64 << 20}, "64 63\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, s := supervise(t, c.cfg, name)
			if got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
			if left := s.tasks - int64(len(s.ended)); left != 0 {
				t.Errorf("%d processes still count", left)
			}
		})
	}
}
