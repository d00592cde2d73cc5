package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// brokerProject sets no host name, although RabbitMQ names its data directory after the host.
const brokerProject = `services:
  mq:
    image: ` + images.RabbitMQ + `
    restart: always
    volumes: ["data:/var/lib/rabbitmq"]
    x-copies: {count: 1, every: 5s, pause: 1m, failover: 15s}
    deploy:
      placement: {constraints: [node.role==worker]}
volumes:
  data:
`

// broker is a swarm of a manager and two workers that runs brokerProject as the stack "shop".
type broker struct{ *lab.Lab }

// TestRabbitMQ follows a virtual host through all that gives its broker a new task.
//
//test:tags only-root
func TestRabbitMQ(t *testing.T) {
	skiptest.NotInCI(t)
	b := broker{lab.NewOn(t, "", 3, 1)}
	b.DetectFailures(t)
	builder := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	if err := builder.Ensure(t.Context(), lab.Connect(t, b.Socket(1)), images.RabbitMQ); err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(brokerProject), 0o644); err != nil {
		t.Fatal(err)
	}
	b.On(t, 1, "deploy", "--detach", "--compose-file", file, "shop")
	task := b.awaitVhost(t, "/", "")
	if out, err := b.control("add_vhost", "orders"); err != nil {
		t.Fatal(out, err)
	}

	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"a restart", func(t *testing.T) { b.On(t, 1, "service", "restart", "shop_mq") }},
		{"a killed container", b.killContainer},
		{"a stopped stack", func(t *testing.T) {
			b.On(t, 1, "stack", "stop", "shop")
			b.On(t, 1, "stack", "start", "shop")
		}},
		{"a removed stack", func(t *testing.T) {
			b.On(t, 1, "stack", "rm", "shop")
			b.On(t, 1, "deploy", "--detach", "--compose-file", file, "shop")
		}},
		{"a lost node", b.loseHolder},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			step.run(t)
			task = b.awaitVhost(t, "orders", task)
		})
		if !passed {
			return
		}
	}
}

// control runs rabbitmqctl in the broker's task.
func (b broker) control(args ...string) (string, error) {
	exec := []string{"-H", b.Socket(1), "service", "exec", "shop_mq", "sh", "/rabbitmq", "rabbitmqctl", "--silent"}
	return b.Run(append(exec, args...)...)
}

// task returns the ID and the node's number of the task that should run.
func (b broker) task(t *testing.T) (id string, node int, err error) {
	line := b.On(t, 1, "service", "ps", "--no-trunc", "--filter", "desired-state=running",
		"--format", "{{.ID}} {{.Node}}", "shop_mq")
	_, err = fmt.Sscanf(line, "%s node%d", &id, &node)
	return id, node, err
}

// awaitVhost waits until a task other than old answers, and returns its ID. The test fails unless it has a virtual
// host.
func (b broker) awaitVhost(t *testing.T, vhost, old string) (id string) {
	t.Helper()
	var vhosts []string
	lab.Eventually(t, 5*time.Minute, "a new broker", func() (err error) {
		if id, _, err = b.task(t); err != nil || id == old {
			return fmt.Errorf("the task is %q: %w", id, lab.ErrOr(err))
		}

		out, err := b.control("list_vhosts")
		vhosts = strings.Fields(out)
		if err != nil || !slices.Contains(vhosts, "/") { // an empty broker creates that one when it starts
			return fmt.Errorf("%w: %s", lab.ErrOr(err), out)
		}
		return nil
	})

	if !slices.Contains(vhosts, vhost) {
		t.Fatalf("the broker has the virtual hosts %q, want %q", vhosts, vhost)
	}
	return id
}

func (b broker) killContainer(t *testing.T) {
	id, node, err := b.task(t)
	if err != nil {
		t.Fatal(err)
	}

	engine := lab.Connect(t, b.Socket(node))
	ofTask := filters.NewArgs(filters.Arg("name", "shop_mq.1."+id))
	found, err := engine.ContainerList(t.Context(), container.ListOptions{Filters: ofTask})
	if err != nil || len(found) != 1 {
		t.Fatalf("the task has the containers %v: %v", found, err)
	}
	if err := engine.ContainerKill(t.Context(), found[0].ID, "KILL"); err != nil {
		t.Fatal(err)
	}
}

// loseHolder kills the broker's node, once a failover would have all that was written so far.
func (b broker) loseHolder(t *testing.T) {
	since := time.Now()
	isCopied := func(s *state.VolumeSet) bool {
		failsOver := len(s.Keepers) == 1 && len(s.Obeyed.Keepers) == 1 && s.Obeyed.Wait > 0
		return failsOver && s.Copy(s.Keepers[0]).Taken.After(since)
	}
	own := api.New(lab.Connect(t, b.Socket(1)))
	lab.Eventually(t, 2*time.Minute, "a new copy", func() error {
		s, err := own.VolumeSet(t.Context(), "shop_data")
		if err == nil && !isCopied(&s) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})

	_, node, err := b.task(t)
	if err != nil {
		t.Fatal(err)
	}
	b.Control(t, "kill", fmt.Sprint("node", node))
	lab.ExpectProblem(t, health.CodeNodeDown, fmt.Sprint("node", node))
	lab.ExpectProblem(t, health.CodeVolumeCopy)
	lab.ExpectProblem(t, health.CodeVolumeFailover)
}
