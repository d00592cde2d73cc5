package faults

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var _ = add(fault{
	name: "no node meets a constraint",
	make: func(t *testing.T) string {
		l := lab.Shared(t)
		l.On(t, 1, "service", "create", "--detach", "--name", "far", "--constraint", "node.labels.site==moon",
			images.Probe)
		return l.Socket(1)
	},
	cause: `far runs 0 of 1 tasks: .*constraint`, remedy: `meshswarm service explain far`,
	codes: []health.Code{health.CodeTasksMissing},
}, fault{
	name: "a task without restarts was stopped with its engine",
	make: func(t *testing.T) string {
		l := lab.Shared(t)
		l.Deploy(t, "--name", "once", "--restart-condition", "none", images.Probe)
		both := strings.Fields(l.OnEngine(t, "ps", "--quiet", "--filter", l.SwarmFilter(t)))
		// The sandbox goes first. One command would stop both at once, and a busy engine may then be late with it.
		for _, id := range slices.Backward(both) {
			l.OnEngine(t, "stop", id)
		}
		return l.Socket(1)
	},
	cause: `once runs 0 of 1 tasks: it was stopped with its machine`, remedy: `meshswarm service update --force once`,
	codes: []health.Code{health.CodeTasksMissing},
}, fault{
	name: "a node does not serve a port",
	make: func(t *testing.T) string {
		l := lab.Shared(t)
		holder, err := net.Listen("tcp", lab.Addr(2)+":8171")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { holder.Close() })
		l.On(t, 1, "service", "create", "--detach", "--name", "web", "--publish", "8171:8080", images.Probe)
		return l.Socket(1)
	},
	cause:  `port 8171/tcp is not served on node2: address already in use`,
	remedy: `meshswarm service ps --no-trunc web`,
	codes:  []health.Code{health.CodeTaskTrouble},
}, fault{
	name: "a worker was cloned", ownLab: true, make: cloneWorker,
	cause: `node2 .* at 127.0.0.2, and a copy at 127.0.0.81`, remedy: `meshswarm leave --force`,
	codes: []health.Code{health.CodeNodeCloned},
})

// cloneWorker starts a copy of a worker's data with another address and engine. The original keeps its task.
func cloneWorker(t *testing.T) string {
	l := lab.New(t, 2, 1)
	l.DetectFailures(t)
	l.Deploy(t, "--name", "pinned", "--constraint", "node.hostname==node2", "--publish", "8172:8080", images.Probe)
	task := l.TaskOn(t, "pinned", "node2")
	lab.AnswerOf(t, "http://127.0.0.1:8172/")
	clone := lab.NewSoleNode(t, l)
	if out, err := lab.Command("cp", nil, "-a", l.Data(2), filepath.Join(clone.Dir, "d")); err != nil {
		t.Fatal(err, out)
	}
	stop := lab.StartLoad(t, 8172, "/", 1)
	const at = "127.0.0.81"
	out, _ := l.Run("up", "--detach", "--data-dir", filepath.Join(clone.Dir, "d"), "--socket",
		filepath.Join(clone.Dir, "s"), "--runtime", "builtin", "--hostname", "clone",
		"--listen-addr", at, "--advertise-addr", at, "--publish-addr", at)
	if !strings.Contains(out, "identity, at 127.0.0.2") || !strings.Contains(out, "leave --force") {
		t.Errorf("the copy says:\n%s", out)
	}
	lab.CheckFailures(t, stop(), time.Time{})
	if now := l.TaskOn(t, "pinned", "node2"); now != task {
		t.Errorf("the original's task is %s, and was %s", now, task)
	}
	return l.Socket(1)
}
