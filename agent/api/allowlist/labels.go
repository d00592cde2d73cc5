package allowlist

import (
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/label"
)

// Label reports whether the label with a key may leave the swarm.
func Label(key string) bool {
	return key == state.LabelStack || state.Labels.Of(key).Viewer == label.Shown
}
