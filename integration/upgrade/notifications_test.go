package upgrade

import (
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// watchNotifications adds a webhook. silent checks that it has got nothing since, although it does get a problem.
func (h *handover) watchNotifications(t *testing.T) (silent func()) {
	r := lab.NewReceiver(t)
	r.Add(t, h.Lab, 1, "ops")
	return func() {
		h.On(t, 1, "service", "create", "--detach", "--name", "nowhere", "--constraint", "node.hostname==none",
			images.Probe)
		r.Await(t, "ops", "begun service nowhere ")
		if lines := r.Lines("ops", ""); len(lines) != 1 {
			t.Errorf("a healthy upgrade was reported: %q", lines)
		}
		h.On(t, 1, "notify", "rm", "ops")
		h.On(t, 1, "service", "rm", "nowhere")
	}
}
