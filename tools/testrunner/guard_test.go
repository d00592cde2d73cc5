package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if script := os.Getenv("GUARDED"); script != "" {
		code, err := guard([]string{"bash", "-c", script}, true, 50*time.Millisecond, os.Stdout)
		if err != nil {
			log.Fatal(err)
		}
		os.Exit(code)
	}
	if os.Getenv("AS_RUNNER") != "" {
		main()
		return
	}
	m.Run()
}

func TestGuard(t *testing.T) {
	// The daemon is an orphan in a process group of its own, ignores SIGTERM, and keeps the output open.
	const daemon = `(set -m; trap '' TERM; sleep 300 & echo $!); `
	for _, c := range []struct {
		name, script string
		code         int
		blamed       bool
	}{
		{"nothing is left", "echo $$", 0, false},
		{"a success leaves a daemon", daemon + "true", 1, true},
		{"a failure leaves a daemon", daemon + "exit 3", 3, false},
		{"the command is killed", daemon + "kill -KILL $$", 137, false},
		{"the guard is interrupted", daemon + "kill -TERM $PPID; exec sleep 300", 143, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			cmd := exec.Command(os.Args[0])
			cmd.Env, cmd.WaitDelay = append(os.Environ(), "GUARDED="+c.script), 10*time.Second
			out, err := cmd.Output()
			if cmd.ProcessState.ExitCode() != c.code || strings.Contains(string(out), "left running") != c.blamed {
				t.Errorf("%v, want the exit code %d, and that a process is named: %v\n%s", err, c.code, c.blamed, out)
			}
			var pid int
			if _, err := fmt.Sscan(string(out), &pid); err != nil {
				t.Fatal(err)
			}
			if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
				t.Errorf("process %d is left: %v", pid, err)
			}
		})
	}
}
