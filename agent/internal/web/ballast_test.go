package web

import (
	"testing"
	"time"
)

func TestBallast(t *testing.T) {
	var b ballast
	now := time.Now()
	for _, step := range []struct {
		what     string
		after    time.Duration
		requests uint64
		held     bool
	}{
		{"few requests", tendEvery, busyRequests - 1, false},
		{"many", tendEvery, busyRequests, true},
		{"a short lull", calmAfter, 0, true},
		{"a longer one", tendEvery, 0, false},
	} {
		now = now.Add(step.after)
		if b.tend(now, step.requests); (b.bytes != nil) != step.held {
			t.Errorf("%s: %d bytes", step.what, len(b.bytes))
		}
	}
}
