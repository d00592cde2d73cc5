package executor

import (
	"errors"
	"io"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Only the node's own words in an error are public.
func TestMarksOfErrors(t *testing.T) {
	refused := errors.New("Error response from daemon: open /home/ann/key: permission denied")
	limited := &swarm.ResourceRequirements{Limits: &swarm.Limit{MemoryBytes: 1}}
	for _, tt := range []struct {
		name string
		err  error
		want string // with the other parts in brackets
	}{
		{"own words", errGone, "the task's container is gone"},
		{
			"an engine's text", wrap("start container", refused),
			"start container: [open /home/ann/key: permission denied]",
		},
		{
			"a path", wrapMessage(reason.Sprintf("look for %s", reason.Private("/home/ann")), io.EOF),
			"look for [/home/ann]: [EOF]",
		},
		{
			"a nested error", wrap(cannotPull("shop"), loginHint(errors.New("unauthorized"), "")),
			"image shop: not on this node and cannot be pulled: [unauthorized] (the service has no login: " +
				"for a private image, deploy or update it with --with-registry-auth)",
		},
		{
			"an engine's description", checkLimits(limited, system.Info{CgroupVersion: "1", CgroupDriver: "none"}),
			"this node's engine cannot limit memory (cgroup v[1], driver [none]): a rootless engine needs cgroup v2 " +
				"with delegation; remove the limit or place the service elsewhere",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var got string
			for part, mark := range reason.FromError(tt.err).Parts() {
				if mark != reason.MarkPublic {
					part = "[" + part + "]"
				}
				got += part
			}
			if got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
