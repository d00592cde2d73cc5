package snapshot

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// TestDirectoryHangs: each call gives up, and only so many stay behind.
func TestDirectoryHangs(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		d, ended := directory{root: t.TempDir(), mounted: make(gate, 2)}, make(chan struct{})
		defer close(ended)
		var hanging atomic.Int32
		for range 4 {
			began := time.Now()
			err := d.call(t.Context(), func() error {
				hanging.Add(1)
				<-ended
				return nil
			})
			if !errors.Is(err, ErrStalled) || !strings.Contains(err.Error(), d.root) {
				t.Errorf("got %v", err)
			}
			if took := time.Since(began); took != stallTimeout {
				t.Errorf("gave up after %v, want %v", took, stallTimeout)
			}
		}
		if n := hanging.Load(); n != 2 {
			t.Errorf("%d calls hang, want 2", n)
		}
	})
}

// TestCanceledCall: a write does not outlive its caller, unless the directory hangs.
func TestCanceledCall(t *testing.T) {
	for name, c := range map[string]struct{ takes, waited time.Duration }{
		"slow":    {takes: time.Second, waited: time.Second},
		"hanging": {takes: time.Hour, waited: stopTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				d, ended := directory{root: t.TempDir(), mounted: make(gate, 1)}, make(chan struct{})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				began := time.Now()
				err := d.call(ctx, func() error {
					defer close(ended)
					cancel()
					<-time.After(c.takes)
					return nil
				})
				if waited := time.Since(began); waited != c.waited || !errors.Is(err, context.Canceled) {
					t.Errorf("got %v after %v, want a cancellation after %v", err, waited, c.waited)
				}
				<-ended
			})
		})
	}
}
