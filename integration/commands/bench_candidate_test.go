package commands

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/linktest"
)

// kind is a column of the results.
type kind int

const (
	current kind = iota // this tree
	last                // the last release
	peer                // Docker, Compose, rsync and restic
	candidates
)

// candidate is a server, and the programs that use it from the laptop. There it has a home directory of its own, so
// that no candidate finds the caches of another.
type candidate struct {
	world *world
	kind  kind
	name  string
	// program is the path of its meshswarm, as the benchmark sees it.
	program string
	server  *lab.Host
	meter   lab.ProcessorMeter
	link    *linktest.Link
}

// either returns the candidate's form of a command.
func (c *candidate) either(ours, peers string) string {
	if c.kind == peer {
		return peers
	}
	return ours
}

func (c *candidate) laptopHome() string { return filepath.Join(c.world.hosts.Laptop.Home, c.name) }

// laptopScript returns a script for the laptop in which commands reach the candidate's server through ssh.
func (c *candidate) laptopScript(script string) string {
	const session = "(export HOME=$HOME/%s %s=%s DOCKER_BUILDKIT=1; PATH=$HOME/.local/bin:$PATH; cd\n%s\n)"
	return fmt.Sprintf(session, c.name, c.either("MESHSWARM_HOST", "DOCKER_HOST"), c.server.URL(), script)
}

// onLaptop runs a script that has to succeed, and returns all its output.
func (c *candidate) onLaptop(b *testing.B, script string) string {
	b.Helper()
	return c.world.hosts.Laptop.Must(b, c.laptopScript(script))
}

// onServer is like onLaptop, without the link.
func (c *candidate) onServer(b *testing.B, script string) string {
	b.Helper()
	return c.server.Must(b, "(PATH=$HOME/.local/bin:$PATH\n"+script+"\n)")
}

// sample is one run of a command from the laptop.
type sample struct {
	linktest.Counts
	output     string
	start, end time.Time
}

func (s sample) seconds() float64 { return s.end.Sub(s.start).Seconds() }

func (s sample) kilobytesUp() float64 { return float64(s.Up) / 1000 }

// measure is like onLaptop, and also returns what the script took.
func (c *candidate) measure(b *testing.B, script string) sample {
	b.Helper()
	s := sample{start: time.Now()}
	s.Counts = c.link.Measure(func() { s.output = c.onLaptop(b, script) })
	s.end = time.Now()
	return s
}

// measureUntil is like measure, and also returns when happened first reported true, during the script or after it.
func (c *candidate) measureUntil(b *testing.B, script, what string, happened func() bool) (sample, time.Time) {
	b.Helper()
	seen := make(chan time.Time, 1)
	go func() {
		for !happened() {
			select {
			case <-time.After(10 * time.Millisecond):
			case <-b.Context().Done():
				return
			}
		}
		seen <- time.Now()
	}()

	s := c.measure(b, script)
	select {
	case at := <-seen:
		return s, at
	case <-time.After(time.Minute):
		b.Fatalf("%s: waited in vain for %s after `%s`:\n%s", c.name, what, script, s.output)
		return s, time.Time{}
	}
}

// processorSeconds returns the processor time that the laptop and the candidate's server use during do.
func (c *candidate) processorSeconds(b *testing.B, do func()) float64 {
	total := func() time.Duration { return c.world.laptopMeter.Total(b) + c.meter.Total(b) }
	before := total()
	do()
	return (total() - before).Seconds()
}

// wantText fails unless a command's output has all the parts.
func (c *candidate) wantText(b *testing.B, command, output string, parts ...string) {
	b.Helper()
	for _, part := range parts {
		if !strings.Contains(output, part) {
			b.Fatalf("%s: the output of `%s` lacks %q:\n%s", c.name, command, part, output)
		}
	}
}

// project is a Compose project on the laptop, in a directory with the name of its stack.
type project struct {
	*candidate
	stack string
}

// newProject writes a project with these services, and with files in its directory app unless that is nil. When the
// benchmark ends, it removes the stack.
func (c *candidate) newProject(b *testing.B, stack, services string, app fs.FS) project {
	p := project{c, stack}
	c.onLaptop(b, "mkdir "+stack)
	p.write(b, "compose.yaml", "name: "+stack+"\nservices:\n"+services)
	if app != nil {
		check(b, os.CopyFS(p.path("app"), app))
	}

	b.Cleanup(func() {
		c.onServer(b, c.either("meshswarm stack rm --detach=false "+stack, "docker-compose -p "+stack+" down"))
	})
	return p
}

func (p project) path(name string) string { return filepath.Join(p.laptopHome(), p.stack, name) }

func (p project) write(b *testing.B, name, content string) {
	check(b, os.WriteFile(p.path(name), []byte(content), 0o644))
}

// command returns the candidate's form of a command, to be run in the project's directory.
func (p project) command(ours, peers string) string {
	return "cd " + p.stack + "; " + p.either(ours, peers)
}

// deploy returns the command that deploys the project. Ours waits for the outcome, as it does on a terminal.
func (p project) deploy() string {
	return p.command("meshswarm deploy --wait", "docker-compose up --detach")
}

// container returns the name by which exec and cp find the first task of a service.
func (p project) container(service string) string {
	return p.either(p.stack+"_"+service, p.stack+"-"+service+"-1")
}

// running returns the sorted IDs of the project's running tasks or containers.
func (p project) running(b *testing.B) []string {
	ours := "meshswarm stack ps --format '{{.ID}} {{.CurrentState}}' " + p.stack + " | sed -n 's/ Running.*//p'"
	peers := "docker ps -q --filter label=com.docker.compose.project=" + p.stack
	return strings.Fields(p.onServer(b, p.either(ours, peers)+" | sort"))
}

// service returns a service of a Compose file. It runs a script that does not end, and stops at once. Each setting is
// a line of YAML.
func service(name, script string, settings ...string) string {
	text := fmt.Sprintf("  %s:\n    command: [sh, -c, %q]\n", name, "trap exit TERM; "+script+" & wait")
	for _, setting := range settings {
		text += "    " + setting + "\n"
	}
	return text
}
