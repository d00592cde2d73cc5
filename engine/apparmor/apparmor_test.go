//go:build linux

package apparmor

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// What needs a kernel with AppArmor is in scripts/vm/apparmor.sh.

func TestIsUnconfined(t *testing.T) {
	for label, want := range map[string]bool{
		"": false, "unconfined": true, "meshswarm (unconfined)": true,
		Name + " (enforce)": false, "docker-default (enforce)": false, Name + "//&unconfined (mixed)": false,
	} {
		if got := isUnconfined(label); got != want {
			t.Errorf("%q: got %v", label, got)
		}
	}
}

// No other goroutine may inherit a thread that has changed its profile.
func TestOwnThreadEnds(t *testing.T) {
	for range 50 {
		var thread int
		err := onOwnThread(func() error {
			thread = syscall.Gettid()
			return ErrStacked
		})
		if !errors.Is(err, ErrStacked) {
			t.Fatalf("the function's error has become %v", err)
		}
		polltest.Eventually(t, time.Minute, "the thread ends", func() error {
			if _, err := os.Stat(fmt.Sprint("/proc/self/task/", thread)); err == nil {
				return fmt.Errorf("thread %d of process %d still runs", thread, os.Getpid())
			}
			return nil
		})
	}
}
