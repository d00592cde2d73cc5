package imagecopy

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestPatienceWithASilentSource(t *testing.T) {
	for name, c := range map[string]struct {
		isUp     bool
		received int64
		want     time.Duration
	}{
		"it prepares the image":            {true, 0, firstTimeout},
		"it stalls":                        {true, 1, silentTimeout},
		"it is down before its first byte": {false, 0, downTimeout},
		"it is down later":                 {false, 1, downTimeout},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			var src source
			src.n.Store(c.received)

			began := time.Now()
			src.watch(ctx, cancel, func() bool { return c.isUp }, func(*source) {})
			waited := time.Since(began)
			if waited < c.want || waited > c.want+2*progressEvery || !errors.Is(context.Cause(ctx), errSilent) {
				t.Errorf("%s: the copy ends after %v with %v, want %v", name, waited, context.Cause(ctx), c.want)
			}
		})
	}
}
