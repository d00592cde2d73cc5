package faults

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

var _ = add(fault{
	name: "a volume has two copies",
	make: func(t *testing.T) string {
		l := lab.Shared(t)
		mount := "source=" + ownVolume(t, l) + ",target=/data"
		l.Deploy(t, "--name", "db", "--constraint", "node.hostname==node1", "--mount", mount, images.Probe)
		l.Deploy(t, "--name", "reader", "--constraint", "node.hostname==node2", "--mount", mount+",readonly",
			"--label", state.LabelVolumeWait+"=0s", images.Probe)
		l.On(t, 1, "service", "update", "--detach", "--label-rm", state.LabelVolumeWait, "reader")
		t.Cleanup(func() {
			lab.CheckStatus(t)
			l.On(t, 1, "service", "rm", "db", "reader")
		})
		return l.Socket(1)
	},
	cause: `db uses volume \S+ on node1, but a duplicate volume .* on node2`, remedy: `volume export --node`,
	codes: []health.Code{health.CodeVolumeDuplicate},
}, fault{
	name: "a removed node had the only volume", ownLab: true,
	make: func(t *testing.T) string {
		l := lab.New(t, 2, 1)
		l.DetectFailures(t)
		name := ownVolume(t, l)
		l.On(t, 1, "volume", "create", "--node", "node2", name)
		l.On(t, 1, "node", "update", "--availability", "pause", "node1")
		l.Deploy(t, "--name", "db", "--mount", "source="+name+",target=/data", images.Probe)
		l.On(t, 1, "node", "update", "--availability", "active", "node1")
		out, err := l.Run("-H", l.Socket(1), "node", "rm", "--force", "node2")
		if err != nil || !strings.Contains(out, "volume "+name+" holds data of db that exists only on this node") {
			t.Errorf("node rm: %v\n%s", err, out)
		}
		return l.Socket(1)
	},
	cause: `db runs 0 of 1 tasks: .*was on the removed node node2`, remedy: `meshswarm volume create --node`,
	codes: []health.Code{health.CodeTasksMissing},
})

// ownVolume returns the name of a volume that is removed after the test, with the containers that use it.
func ownVolume(t *testing.T, l *lab.Lab) string {
	name := "meshswarm-test-" + state.NewID()
	t.Cleanup(func() {
		env := []string{"DOCKER_HOST=" + l.Engine}
		lab.Eventually(t, time.Minute, "removal of the volume", func() error {
			ids, _ := lab.Command("docker", env, "ps", "--all", "--quiet", "--filter", "volume="+name)
			_, _ = lab.Command("docker", env, append([]string{"rm", "--force"}, strings.Fields(ids)...)...)
			_, err := lab.Command("docker", env, "volume", "rm", "--force", name)
			return err
		})
	})
	return name
}
