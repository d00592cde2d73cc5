package runtimes

import (
	"errors"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// plainProbes are about what the machine's kernel does by itself for the other runtimes, and about what is refused
// without namespaces.
var plainProbes = []probe{
	{name: "last bytes of a program", only: plain,
		run: pair("{probe} listen accept:20"), want: "20971520 bytes / listening"},
	{name: "peer of a program that runs out of memory", only: plain, want: "0 bytes / listening; exit 137",
		run: pair("--memory 128m {probe} listen accept:0 allocate:320")},
	{name: "network connect", only: plain, run: connectRunning, want: "refused; refused"},
	{name: "service that asks for gVisor", only: plain, run: askForGVisor, want: "Pending"},
}

// network returns the name of a new attachable network.
func (n node) network(t *testing.T) string {
	t.Helper()
	name := newName()
	n.Do(t, "network", "create", "--attachable", name)
	return name
}

// attach is like start, for a container in a network.
func (n node) attach(t *testing.T, network, line string) *command {
	t.Helper()
	name := newName()
	t.Cleanup(func() { n.docker(t, "rm", "--force", name) })
	c := n.begin(t, "run --pull never --network "+network+" --name "+name+" "+withImage(line))
	c.container = name
	return c
}

// pair lets a container read all that a server sends.
func pair(server string) func(*testing.T, node) string {
	return func(t *testing.T, n node) string {
		network := n.network(t)
		s := n.attach(t, network, server).until(t, "listening")
		return n.attach(t, network, "{probe} receive:"+s.container).result() + " / " + s.result()
	}
}

// refusal returns "refused" for a command that has failed with these words.
func refusal(words, out string, err error) string {
	if err != nil && strings.Contains(out, words) {
		return "refused"
	}
	return out
}

func connectRunning(t *testing.T, n node) string {
	const line = "{probe} say:ready wait:600"
	first, second := n.network(t), n.network(t)
	out, err := n.Docker("", "network", "connect", second, n.start(t, line).until(t, "ready").container)
	outside := refusal("create it again with --network", out, err)
	out, err = n.Docker("", "network", "connect", second, n.attach(t, first, line).until(t, "ready").container)
	return outside + "; " + refusal("stop the container, connect it", out, err)
}

func askForGVisor(t *testing.T, n node) string {
	name := newName()
	n.Do(t, "service", "create", "--detach", "--name", name, "--label", "meshswarm.runtime=gvisor", named("probe"))
	lab.ExpectProblem(t, health.CodeTasksMissing, name)
	var task string
	lab.Eventually(t, patience, "the scheduler's reason", func() error {
		task = n.Do(t, "service", "ps", "--no-trunc", "--format", "{{.CurrentState}} {{.Error}}", name)
		if !strings.Contains(task, "gVisor") {
			return errors.New(task)
		}
		return nil
	})
	return strings.Fields(task)[0]
}
