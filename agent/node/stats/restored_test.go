package stats

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// TestRestoredNeedsNoRound: `status` may run before the first round, and right after a take-over.
func TestRestoredNeedsNoRound(t *testing.T) {
	s, at := newTestSwarm(t), time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	change(s, s.store.View().Cluster(), func(c *state.Cluster) {
		c.Spec.Labels = map[string]string{state.LabelRestored: at.Format(time.RFC3339Nano)}
	})
	if got := s.Stats(); !got.Restored.Equal(at) || got.StoresWritable {
		t.Errorf("after the restore: restored at %v, writable: %v", got.Restored, got.StoresWritable)
	}
	change(s, s.store.View().Cluster(), func(c *state.Cluster) { c.Spec.Labels = nil })
	if got := s.Stats(); !got.Restored.IsZero() || !got.StoresWritable {
		t.Errorf("after the take-over: restored at %v, writable: %v", got.Restored, got.StoresWritable)
	}
}
