package disk

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

func TestLimit(t *testing.T) {
	const s = time.Second
	after := func(last time.Duration) *Stretch {
		return &Stretch{Last: last, Stopping: func() bool { return false }}
	}
	stopping := &Stretch{Stopping: func() bool { return true }}
	for name, c := range map[string]struct {
		stretch    *Stretch
		work, want time.Duration
		err        error
	}{
		"it fits":                     {nil, s, 2 * s, nil},
		"it cannot fit":               {nil, 3 * s, 0, ErrBudget},
		"a small volume":              {after(0), s / 10, 8 * s, nil},
		"by the estimate":             {after(s), 10 * s, 40 * s, nil},
		"by the last pause":           {after(20 * s), s, 80 * s, nil},
		"the longest":                 {after(0), 300 * s, 600 * s, nil},
		"beyond the longest":          {after(0), 601 * s, 0, ErrBudget},
		"short, while a writer stops": {stopping, s, 8 * s, nil},
		"long, while a writer stops":  {stopping, 3 * s, 0, ErrStopping},
	} {
		got, err := CaptureOptions{Budget: 2 * s, Stretch: c.stretch}.limit(copier.Result{Work: c.work})
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestUntilStopping(t *testing.T) {
	var asked atomic.Int32
	o := CaptureOptions{Budget: time.Hour, Stretch: &Stretch{Stopping: func() bool { return asked.Add(1) > 1 }}}
	_, release := o.untilStopping(t.Context())
	release()
	if asked.Load() > 0 {
		t.Error("a pause within the budget may be ended")
	}
	o.Budget = time.Millisecond
	ctx, release := o.untilStopping(t.Context())
	defer release()
	polltest.Until(t, "the end of the pause", func() bool { return errors.Is(context.Cause(ctx), ErrStopping) })
}

func TestStretchedCapture(t *testing.T) {
	t.Parallel()
	n := newTestNode(t).with(make([]byte, 16<<20))
	n.run(counter, false)
	n.awaitCounting()
	capture := func(name string, stopping func() bool) (Captured, error) {
		in, err := n.Create(t.Context(), name, []Volume{{Name: name, From: "data"}})
		check(t, err)
		defer in.Close()
		return n.Capture(t.Context(), CaptureOptions{
			Volumes: data, Budget: time.Microsecond, Stretch: &Stretch{Last: time.Minute, Stopping: stopping},
		}, in)
	}
	if c, err := capture("copy", func() bool { return false }); err != nil || c.Pause <= time.Microsecond {
		t.Errorf("beyond the budget: %+v, %v", c, err)
	}
	if c, err := capture("stopping", func() bool { return true }); !errors.Is(err, ErrStopping) || c.Pause != 0 {
		t.Errorf("while the writer stops: %+v, %v", c, err)
	}
	tries := 0
	polltest.Until(t, "a stop during the pause", func() bool { // the pass may end before the stop is noticed
		var asked atomic.Int32
		tries++
		c, err := capture(fmt.Sprint("try", tries), func() bool { return asked.Add(1) > 1 })
		return errors.Is(err, ErrStopping) && c.Pause > 0
	})
	n.awaitCounting()
}
