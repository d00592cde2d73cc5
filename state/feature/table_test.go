package feature_test

import (
	"testing"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// This program works with the last release and no earlier one, so the table has rows only for the unreleased level.
func TestRowsAreUnreleased(t *testing.T) {
	for _, f := range feature.Table() {
		if f.At(state.Oldest) {
			t.Errorf("%s is released: delete its row, and the branches that ask for it", f)
		}
		if !f.At(state.Level) {
			t.Errorf("no swarm would ever support %s: raise state.Level to %d", f, f.Since)
		}
	}
}
