package raft

import (
	"testing"
	"time"
)

func TestEachTermIsOneSetback(t *testing.T) {
	var b backoff
	for _, step := range []struct {
		term uint64
		want time.Duration
	}{{2, time.Second}, {3, 2 * time.Second}, {3, 2 * time.Second}, {2, 2 * time.Second}, {5, 4 * time.Second}} {
		b.addSetback(step.term)
		if got := b.timeout(); got != step.want {
			t.Errorf("after the failure of term %d, the timeout is %v, want %v", step.term, got, step.want)
		}
	}
}
