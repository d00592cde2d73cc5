package engines

import (
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
)

// TestHookIsAloneInGVisor: a hook that writes to the files of a task that 0.3 has started runs after the task has
// ended, which takes it seconds, and before the next one starts. After a failure the old spec runs again. The locks of
// that new task hold, so the next hook runs beside it.
func TestHookIsAloneInGVisor(t *testing.T) {
	skiptest.NotInCI(t)
	lab.OnlyOnce(t)
	n := startSoleBuiltin(t, releases.Program(t, "66d62435"))
	hook := func(end string) string {
		return "meshswarm.pre_start=sh -c 'echo hook >>/out/db; sleep 1; echo done >>/out/db; " + end + "'"
	}
	n.Do(t, append([]string{"service", "create", "--name", "db", "--label", "meshswarm.runtime=gvisor",
		"--label", hook("true"), "--update-order", "start-first", "--update-monitor", "100ms"}, n.careful("db")...)...)
	n.await(t, "db", "hook done gvisor")
	n.Terminate(t)
	n.Binary = lab.Binary(t)
	n.Up(t)
	out, _ := n.Run("-H", n.Host, "service", "update", "--label-add", hook("false"), "db")
	contains(t, out, "failure of pre_start")
	n.await(t, "db", "hook done gvisor clean hook done gvisor")
	n.Do(t, "service", "update", "--label-add", hook("exit 0"), "--update-order", "stop-first", "db")
	n.await(t, "db", "hook done gvisor clean hook done gvisor hook done clean gvisor")
}
