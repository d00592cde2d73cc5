package commands

import (
	"fmt"
	"slices"
	"testing"
)

const fewServices = 6

// deployServices deploys a project whose services are named by serviceNames. Each logs a line with its name.
func (c *candidate) deployServices(b *testing.B, stack string, count int) project {
	var services string
	for _, name := range serviceNames("", count) {
		services += service(name, "echo hello from "+name+"; sleep 1000000", fromShell)
	}

	p := c.newProject(b, stack, services, nil)
	p.onLaptop(b, p.deploy())
	if running := p.running(b); len(running) != count {
		b.Fatalf("%s: %d tasks run after the deploy, want %d", c.name, len(running), count)
	}
	return p
}

// serviceNames returns the names of so many services, each after a prefix. None is a part of another.
func serviceNames(prefix string, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%sapp%03d", prefix, i))
	}
	return names
}

// measureUnchanged measures a deploy that must leave all tasks as they are.
func (p project) measureUnchanged(b *testing.B, script string) sample {
	before := p.running(b)
	s := p.measure(b, script)
	if after := p.running(b); !slices.Equal(after, before) {
		b.Fatalf("%s: an unchanged deploy has left the tasks %v, want %v:\n%s", p.name, after, before, s.output)
	}
	return s
}

// measureRoundTrips counts the round trips of commands with an access file, in a small and a large stack.
func measureRoundTrips(b *testing.B, w *world) (rows table) {
	const withAccess = "export MESHSWARM_HOST=$HOME/admin.access; "

	for _, count := range []int{fewServices, sized(240, 12)} {
		newRow := func(command string, goal float64) *row {
			rows = append(rows, &row{name: fmt.Sprintf("%s, %d services: round trips", command, count), maxValue: goal})
			return rows[len(rows)-1]
		}
		deploy := newRow("An unchanged `deploy`", 10)
		status := newRow("`status`", 5)
		ps := newRow("`ps`", 5)
		logs := newRow("`logs --tail`", 5)
		remove := newRow("`stack rm`", 5)

		for _, c := range w.swarms {
			stack := fmt.Sprint("trips", count)
			p := c.deployServices(b, stack, count)
			deploy.add(c, float64(p.measureUnchanged(b, withAccess+p.deploy()).RoundTrips))

			countTrips := func(r *row, command string, want ...string) {
				s := c.measure(b, withAccess+command)
				c.wantText(b, command, s.output, want...)
				r.add(c, float64(s.RoundTrips))
			}
			countTrips(status, "meshswarm status", serviceNames("", count)...)
			countTrips(ps, "meshswarm ps", serviceNames(stack+"_", count)...)
			countTrips(logs, fmt.Sprint("meshswarm logs --tail ", count, " ", stack),
				serviceNames("hello from ", count)...)
			countTrips(remove, "meshswarm stack rm "+stack)

			if left := c.onServer(b, "meshswarm service ls -q"); left != "" {
				b.Fatalf("%s: `stack rm` has left the services\n%s", c.name, left)
			}
			c.awaitSleepers(b, 0)
		}
	}
	return rows
}

// measureOverSSH times the commands that Compose has, too.
func measureOverSSH(b *testing.B, w *world) table {
	newRow := func(command string) *row {
		return &row{name: command + " over ssh: time", unit: "s", peer: "Compose", maxRatio: 0.5}
	}
	ps := newRow("`ps`")
	exec := newRow("`exec`")
	deploy := newRow("An unchanged `deploy`")

	var projects []project
	for _, c := range w.all {
		projects = append(projects, c.deployServices(b, "everyday", fewServices))
	}

	for range sized(5, 1) {
		for _, p := range projects {
			s := p.measure(b, p.command("meshswarm ps", "docker-compose ps"))
			p.wantText(b, "ps", s.output, serviceNames("", fewServices)...)
			ps.add(p.candidate, s.seconds())

			const sum = " sh -c 'echo sum $((20 + 22))'"
			s = p.measure(b, p.command("meshswarm exec -T "+p.container("app000"), "docker-compose exec -T app000")+sum)
			p.wantText(b, "exec", s.output, "sum 42")
			exec.add(p.candidate, s.seconds())

			deploy.add(p.candidate, p.measureUnchanged(b, p.deploy()).seconds())
		}
	}
	return table{ps, exec, deploy}
}
