package runtimes

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/closed"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// kind is a way to run containers.
type kind string

const (
	docker   kind = "docker"
	native   kind = "native"   // as root, so with real users
	emulated kind = "emulated" // the native runtime, as an account without a range of user IDs
	ranged   kind = "ranged"   // the native runtime, as an account with a range and the umask 077
	gvisor   kind = "gvisor"   // as such an account
	plain    kind = "plain"    // gVisor without namespaces, as such an account
)

// patience is the time for a step that takes a second on an idle machine.
const patience = 3 * time.Minute

// node is the only node of a swarm.
type node struct {
	*lab.SoleNode
	kind kind
}

// startNode starts a node at the address with a number, and gives it the images of an archive.
func startNode(t *testing.T, k kind, number int, archive string) node {
	t.Helper()
	return startNodeOf(t, lab.Binary(t), k, number, archive)
}

// startNodeOf is like startNode, with another build of the program.
func startNodeOf(t *testing.T, binary string, k kind, number int, archive string) node {
	t.Helper()
	l := &lab.Lab{Binary: binary}
	create, flags := lab.NewAccountNode, []string{"--runtime", "builtin", "--oci-runtime", "native"}
	switch k {
	case docker:
		create, flags = lab.NewSoleNode, []string{"--docker-host", lab.DockerHost(t)}
	case native:
		create = lab.NewSoleNode
	case ranged:
		create = lab.NewRangeNode
	case gvisor:
		flags = []string{"--runtime", "builtin", "--oci-runtime", "builtin"}
	case plain:
		flags = []string{"--runtime", "builtin"}
	}
	n := node{create(t, l), k}
	if k == plain {
		n.Under = closed.Args(closed.Namespaces)
	} else if k == ranged {
		n.Under = []string{"sh", "-c", `umask 077 && exec "$@"`, "sh"}
	}
	n.Group = team
	n.Up(t, append(flags, "--listen-addr", lab.Addr(number), "--publish-addr", lab.Addr(number))...)
	n.Do(t, "swarm", "update", "--dispatcher-heartbeat", "1m") // no task is replaced because the machine is busy
	loaded := n.docker(t, "load", "--quiet", "--input", archive)
	if k == docker { // this engine outlives the node
		t.Cleanup(func() {
			for line := range strings.Lines(loaded) {
				name := strings.TrimSpace(strings.TrimPrefix(line, "Loaded image:"))
				_, _ = n.Docker("", "rmi", "--force", name) // a task that is being removed may still use it
			}
		})
	}
	return n
}

// docker runs the docker command, which must succeed.
func (n node) docker(t *testing.T, args ...string) string {
	t.Helper()
	out, err := n.Docker("", args...)
	if err != nil {
		t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func newName() string { return "runtimes-" + strings.ToLower(rand.Text()[:10]) }

// volume returns the name of a new volume.
func (n node) volume(t *testing.T) string {
	t.Helper()
	name := n.docker(t, "volume", "create", newName())
	t.Cleanup(func() {
		for deadline := time.Now().Add(patience); ; time.Sleep(250 * time.Millisecond) { // a task may still use it
			out, err := n.Docker("", "volume", "rm", name)
			if err == nil {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("remove the volume: %v\n%s", err, out)
			}
		}
	})
	return name
}

// put writes a file, and returns its path.
func put(t *testing.T, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// command is a docker command whose output a test reads while it runs.
type command struct {
	cmd    *exec.Cmd
	out    *bufio.Scanner
	stderr bytes.Buffer
	seen   []string
	// container is the name of its container.
	container string
}

// begin starts the docker command with the words of a line.
func (n node) begin(t *testing.T, line string) *command {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	c := &command{cmd: exec.CommandContext(ctx, "docker", append([]string{"-H", n.Host}, strings.Fields(line)...)...)}
	c.cmd.Stderr = &c.stderr
	out, err := c.cmd.StdoutPipe()
	if err == nil {
		err = c.cmd.Start()
	}
	t.Cleanup(func() {
		cancel()
		_ = c.cmd.Wait() // usually for the second time
	})
	if err != nil {
		t.Fatal(err)
	}
	c.out = bufio.NewScanner(out)
	return c
}

// start starts a container without a network. The line is that of `docker run`, with the image's short name in braces.
func (n node) start(t *testing.T, line string) *command {
	t.Helper()
	name := newName()
	t.Cleanup(func() {
		if out, err := n.Docker("", "rm", "--force", "--volumes", name); err != nil {
			t.Errorf("remove the container: %v\n%s", err, out)
		}
	})
	c := n.begin(t, "run --network none --pull never --name "+name+" "+withImage(line))
	c.container = name
	return c
}

func withImage(line string) string {
	flags, rest, _ := strings.Cut(line, "{")
	name, steps, _ := strings.Cut(rest, "}")
	return flags + named(name) + steps
}

// next reads a line, and reports whether there was one.
func (c *command) next() bool {
	if !c.out.Scan() {
		return false
	}
	c.seen = append(c.seen, strings.TrimSpace(c.out.Text()))
	return true
}

// until reads up to a line.
func (c *command) until(t *testing.T, line string) *command {
	t.Helper()
	for c.next() {
		if c.seen[len(c.seen)-1] == line {
			return c
		}
	}
	t.Fatalf("no line %q, only: %s", line, c.result())
	return nil
}

// result waits for the end. It returns all lines, separated by semicolons, and the exit code unless that is zero.
func (c *command) result() string {
	for c.next() {
	}
	err := c.cmd.Wait()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() > 128 { // a signal has ended the container
		c.seen = append(c.seen, fmt.Sprint("exit ", exit.ExitCode()))
	} else if _, why, refused := strings.Cut(c.stderr.String(), "Error response from daemon: "); refused {
		c.seen = append(c.seen, "refused: "+why)
	} else if err != nil {
		c.seen = append(c.seen, fmt.Sprintf("%v: %s", err, bytes.TrimSpace(c.stderr.Bytes())))
	}
	return strings.Join(c.seen, "; ")
}

// task runs the probe as a service, and returns its lines like result. The line is that of `service create`.
func (n node) task(t *testing.T, line string) (result string) {
	t.Helper()
	name := newName()
	n.Do(t, strings.Fields("service create --detach --restart-condition none --stop-grace-period 0s --name "+name+" "+
		withImage(line)+" say:end wait:600")...)
	t.Cleanup(func() { n.Do(t, "service", "rm", name) })
	lab.Eventually(t, patience, "the task's output", func() error {
		out, err := n.Run("-H", n.Host, "service", "logs", "--raw", name)
		if lines, ended := strings.CutSuffix(out, "\nend\n"); ended {
			result = strings.ReplaceAll(lines, "\n", "; ")
			return nil
		}
		result = n.Do(t, "service", "ps", "--no-trunc", "--format", "{{.CurrentState}} {{.Error}}", name)
		if strings.HasPrefix(result, "Failed") || strings.HasPrefix(result, "Rejected") {
			return nil
		}
		return fmt.Errorf("%s: %s %w", result, out, lab.ErrOr(err))
	})
	return result
}

// store makes a secret or a config with the text "content", and returns its name.
func (n node) store(t *testing.T, what string) string {
	t.Helper()
	name := newName()
	n.Do(t, what, "create", name, put(t, t.TempDir(), "file", "content"))
	return name
}
