package commands

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// chainTolerance is how much longer than one application three may take. They start more tasks on the same processors.
const chainTolerance = 1.25

// deployApplications measures the first deploy of applications that each wait for a database of their own.
func (c *candidate) deployApplications(b *testing.B, stack string, names ...string) sample {
	startDatabase := fmt.Sprintf("sleep %d; echo rows >/tmp/ready; busybox httpd -f -p 5432 -h /tmp", sized(8, 3))
	const healthCheck = `healthcheck: {test: "wget -qO- 127.0.0.1:5432/ready", interval: 1s, start_period: 5m}`

	var services string
	for _, name := range names {
		database := name + "-db"
		query := "wget -qO /tmp/answer " + database + ":5432/ready; sleep 1000000"
		services += service(database, startDatabase, fromShell, healthCheck)
		services += service(name, query, fromShell, "depends_on: {"+database+": {condition: service_healthy}}")
	}

	p := c.newProject(b, stack, services, nil)
	c.onServer(b, c.either("meshswarm image pull ", "docker pull ")+shellImage)
	s := p.measure(b, p.deploy())

	// An application asks only once, so it has no answer if it was started too early.
	for _, name := range names {
		command := c.either("meshswarm", "docker") + " exec " + p.container(name) + " cat /tmp/answer"
		c.wantText(b, command, c.onServer(b, command), "rows")
	}
	return s
}

// measureFirstDeploy compares three independent chains of dependencies with one.
func measureFirstDeploy(b *testing.B, w *world) table {
	one := &row{name: "A first `deploy` of an application with a database: time", unit: "s", peer: "Compose"}
	three := &row{name: "The same for three applications with a database each", unit: "s", peer: "Compose"}

	for _, c := range w.all {
		one.add(c, c.deployApplications(b, "one", "blog").seconds())
		three.add(c, c.deployApplications(b, "three", "blog", "chat", "wiki").seconds())
	}

	three.maxValue = chainTolerance * one.median(current)
	return table{one, three}
}

// sleepers returns how many tasks of deployServices have a process on the server.
func (c *candidate) sleepers() (count int) {
	commands, _ := filepath.Glob(c.server.Path("/proc/[0-9]*/cmdline")) // the pattern is valid
	for _, path := range commands {
		command, _ := os.ReadFile(path) // the process may have ended
		if string(command) == "sleep\x001000000\x00" {
			count++
		}
	}
	return count
}

func (c *candidate) awaitSleepers(b *testing.B, want int) {
	b.Helper()
	lab.Eventually(b, patience, "the processes of tasks", func() error {
		if got := c.sleepers(); got != want {
			return fmt.Errorf("%s has %d, want %d", c.name, got, want)
		}
		return nil
	})
}

// measureScaleDown measures how long a command goes on after the processes of its tasks have ended.
func measureScaleDown(b *testing.B, w *world) table {
	idle := &row{
		name: "`scale` from 3 to 1: time after the tasks have ended", unit: "s", peer: "Compose", maxValue: 0.3,
	}

	for _, c := range w.all {
		p := c.deployServices(b, "scale", 1)
		scale := p.command("meshswarm scale "+p.container("app000"), "docker-compose scale app000")

		for range sized(3, 1) {
			p.onLaptop(b, scale+"=3")
			c.awaitSleepers(b, 3)

			s, ended := p.measureUntil(b, scale+"=1", "the end of two tasks", func() bool { return c.sleepers() == 1 })
			idle.add(c, max(0, s.end.Sub(ended).Seconds()))
			c.awaitSleepers(b, 1)
		}
	}
	return table{idle}
}
