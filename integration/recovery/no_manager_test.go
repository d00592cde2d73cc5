package recovery

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestWorkersAlone: while no manager is up, names, VIPs and published ports still work, even on a worker whose agent
// restarts meanwhile. When the manager returns with another address, the workers find it, and what has failed meanwhile
// is repaired.
func TestWorkersAlone(t *testing.T) {
	skiptest.NotInCI(t)
	s := lab.NewMachines(t, 3)
	s.Swarm(1)
	manager := s.Nodes[0]
	do := func(args ...string) string {
		t.Helper()
		out, err := lab.Command(s.Binary, nil, append([]string{"-H", manager.Host}, args...)...)
		if err != nil {
			t.Fatalf("meshswarm %s: %v %s", strings.Join(args, " "), err, out)
		}
		return strings.TrimSpace(out)
	}
	// No node counts as down while it is restarted, however long that takes.
	do("swarm", "update", "--dispatcher-heartbeat", "1m")
	do("network", "create", "app")
	do("service", "create", "--name", "probe", "--network", "app", "--mode", "global",
		"--constraint", "node.role==worker",
		"--publish", "8090:8080", "--update-monitor", "1ms", "--stop-grace-period", "0s", images.Probe)
	// runsOn waits for a running task on a node, in another container than before.
	runsOn := func(node, before string) (container string) {
		t.Helper()
		lab.Eventually(t, time.Minute, "a task on "+node, func() error {
			out := do("service", "ps", "--no-trunc", "--filter", "node="+node,
				"--format", "{{.Name}}.{{.ID}} {{.CurrentState}}", "probe")
			for line := range strings.SplitSeq(out, "\n") {
				name, state, _ := strings.Cut(line, " ")
				// The manager may not know yet that a task was killed.
				if strings.HasPrefix(state, "Running") && name != before {
					container = name
					return nil
				}
			}
			return errors.New(out)
		})
		return container
	}
	tasks := map[string]string{"node2": runsOn("node2", ""), "node3": runsOn("node3", "")} // their containers
	engine := func(args ...string) string {
		t.Helper()
		out, err := lab.Command("docker", []string{"DOCKER_HOST=" + s.Engine}, args...)
		if err != nil {
			t.Fatalf("docker %s: %v %s", strings.Join(args, " "), err, out)
		}
		return strings.TrimSpace(out)
	}
	started := func() string {
		return engine("inspect", "--format", "{{.ID}} {{.State.StartedAt}} {{.State.Running}}", tasks["node2"],
			tasks["node3"])
	}
	// serves sends requests from both tasks to the service's name, and to its port on both workers, until both tasks
	// have responded to each.
	serves := func(when string) {
		t.Helper()
		lab.Eventually(t, time.Minute, when, func() error {
			for from, get := range map[string]func() (string, error){
				"a task of node2": func() (string, error) {
					return lab.Command("docker", []string{"DOCKER_HOST=" + s.Engine}, "exec", tasks["node2"], "/probe",
						"get", "http://probe:8080/")
				},
				"a task of node3": func() (string, error) {
					return lab.Command("docker", []string{"DOCKER_HOST=" + s.Engine}, "exec", tasks["node3"], "/probe",
						"get", "http://probe:8080/")
				},
				"the port on node2": func() (string,
					error) {
					return s.Fetch("http://" + lab.MachineAddr(2) + ":8090/")
				},
				"the port on node3": func() (string,
					error) {
					return s.Fetch("http://" + lab.MachineAddr(3) + ":8090/")
				},
			} {
				by := map[string]bool{}
				for range 20 {
					out, err := get()
					if err != nil {
						return fmt.Errorf("from %s: %w %s", from, err, out)
					}
					by[strings.Fields(out + " ?")[0]] = true
					if len(by) == 2 {
						break
					}
				}
				if len(by) != 2 {
					return fmt.Errorf("from %s: only %v responded", from, by)
				}
			}
			return nil
		})
	}
	serves("with its manager")
	before := started()

	s.Kill(1)
	serves("without a manager")
	s.Kill(2)
	if out, err := s.Up(2); err != nil {
		t.Fatalf("start a worker without a manager: %v %s", err, out)
	}
	serves("after a worker's agent restarted without a manager")
	if now := started(); now != before {
		t.Errorf("the tasks were replaced:\n%s\nbefore:\n%s", now, before)
	}

	engine("kill", tasks["node3"])
	s.Address(1, lab.MachineAddr(101))
	if out, err := s.Up(1, "--listen-addr", lab.MachineAddr(101),
		"--advertise-addr", lab.MachineAddr(101)); err != nil {
		t.Fatalf("start the manager with another address: %v %s", err, out)
	}
	tasks["node3"] = runsOn("node3", tasks["node3"])
	serves("with the manager at another address")
	out := engine("inspect", "--format", "{{.ID}} {{.State.StartedAt}} {{.State.Running}}", tasks["node2"])
	if !strings.HasPrefix(before, out) {
		t.Errorf("the other task was restarted: %s", out)
	}
	do("service", "rm", "probe")
}
