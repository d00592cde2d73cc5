package clients

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestDockerCLI uses the unmodified docker command with a node's socket.
//
//test:tags only-root
func TestDockerCLI(t *testing.T) {
	l := lab.Shared(t)
	d := func(args ...string) string { t.Helper(); return l.Docker(t, 1, args...) }

	out := d("node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.Availability}} {{.ManagerStatus}}")
	if !strings.Contains(out, "node1 Ready Active Leader") || !strings.Contains(out, "node2 Ready Active") {
		t.Errorf("node ls:\n%s", out)
	}
	out = d("info", "--format",
		"{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}} {{.Swarm.Nodes}} {{.Swarm.Managers}}")
	if strings.TrimSpace(out) != "active true 2 1" {
		t.Errorf("info: %s", out)
	}
	d("network", "create", "-d", "overlay", "--subnet", "10.50.0.0/24", "app")
	out = d("network", "inspect", "app", "--format", "{{.Driver}} {{.Scope}} {{(index .IPAM.Config 0).Subnet}}")
	if strings.TrimSpace(out) != "overlay swarm 10.50.0.0/24" {
		t.Errorf("network inspect: %s", out)
	}
	out = d("network", "ls", "--filter", "driver=overlay", "--format", "{{.Name}}")
	if !strings.Contains(out, "app") || !strings.Contains(out, "ingress") {
		t.Errorf("network ls:\n%s", out)
	}
	out = d("service", "create", "--name", "cliweb", "--replicas", "2", "--update-monitor", "1ms", "--network", "app",
		"--publish", "8090:8080", "--env", "A=1", "--no-resolve-image", images.Probe)
	if !strings.Contains(out, "verify: Service") && !strings.Contains(out, "converged") {
		t.Errorf("service create does not report convergence:\n%s", out)
	}
	lab.AnswerOf(t, "http://127.0.0.2:8090/")
	out = d("service", "ls", "--format", "{{.Name}} {{.Mode}} {{.Replicas}} {{.Ports}}")
	if strings.TrimSpace(out) != "cliweb replicated 2/2 *:8090->8080/tcp" {
		t.Errorf("service ls: %q", out)
	}
	var inspected []struct {
		Spec struct{ Name string }
	}
	err := json.Unmarshal([]byte(d("service", "inspect", "cliweb")), &inspected)
	if err != nil || len(inspected) != 1 || inspected[0].Spec.Name != "cliweb" {
		t.Errorf("service inspect: %v %+v", err, inspected)
	}
	if out := d("service", "inspect", "--pretty", "cliweb"); !strings.Contains(out, "Replicas:\t2") {
		t.Errorf("service inspect --pretty:\n%s", out)
	}
	d("service", "scale", "cliweb=3")
	d("service", "update", "--env-add", "B=2", "--no-resolve-image", "cliweb")
	out = d("service", "ps", "cliweb", "--filter", "desired-state=running", "--format", "{{.Name}} {{.CurrentState}}")
	if strings.Count(out, "Running") != 3 {
		t.Errorf("service ps:\n%s", out)
	}
	for _, raw := range []bool{true, false} {
		lab.Eventually(t, time.Minute, "logs of all replicas, with their nodes unless they are raw", func() error {
			out, err := l.TryDocker(1, "service", "logs", fmt.Sprint("--raw=", raw), "cliweb")
			if n := strings.Count(out, "serving as"); err != nil || n < 3 || strings.Contains(out, "@node2") == raw {
				return fmt.Errorf("%d lines, %w\n%s", n, lab.ErrOr(err), out)
			}
			return nil
		})
	}

	// The rest of the API is the engine's. Sandboxes are hidden.
	task := l.TaskOn(t, "cliweb", "node1")
	if out := d("ps", "--format", "{{.Names}}"); !strings.Contains(out, task) || strings.Contains(out, "sandbox") {
		t.Errorf("ps:\n%s", out)
	}
	if out := d("exec", task, "/probe", "lookup", "cliweb"); !strings.HasPrefix(out, "NOERROR 10.50.0.") {
		t.Errorf("exec: %s", out)
	}
	out = d("run", "--rm", "--network", "none", "--label", "meshswarm.test=run", images.Probe, "/probe", "fail", "0")
	if strings.TrimSpace(out) != "failing as asked" {
		t.Errorf("run: %q", out)
	}
	t.Run("errors", func(t *testing.T) {
		for name, tt := range map[string]struct{ args, want string }{
			"name conflict": {"service create --name cliweb --no-resolve-image " + images.Probe,
				"name conflicts with an existing object"},
			"no such service": {"service inspect nope", "no such service"},
			"no such network": {"service create --network nope --no-resolve-image " + images.Probe, "nope"},
			"port taken":      {"service create --publish 8090:1 --no-resolve-image " + images.Probe, "8090"},
			"subnet overlaps": {"network create -d overlay --subnet 10.50.0.128/25 other", "overlap"},
			"network in use":  {"network rm app", "in use"},
			"unknown mode":    {"service create --mode everywhere --no-resolve-image " + images.Probe, "unknown mode"},
			"no such secret":  {"service create --secret nope --no-resolve-image " + images.Probe, "secret not found"},
			"ready node":      {"node rm node2", "not down"},
			"bad constraint": {"service create --constraint node.role --no-resolve-image " + images.Probe,
				"constraint"},
		} {
			t.Run(name, func(t *testing.T) {
				out, err := l.TryDocker(1, strings.Fields(tt.args)...)
				if err == nil || !strings.Contains(strings.ToLower(out), tt.want) {
					t.Errorf("docker %s: %v\n%s\nwant an error with %q", tt.args, err, out, tt.want)
				}
			})
		}
	})
	d("service", "rm", "cliweb")
	lab.Eventually(t, time.Minute, "containers and network gone", func() error {
		if left := l.Containers(t, "cliweb", "--all"); len(left) > 0 {
			return fmt.Errorf("containers %v", left)
		}
		_, err := l.TryDocker(1, "network", "rm", "app")
		return err
	})
}
