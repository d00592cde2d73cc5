package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Lab is a swarm of nodes in separate processes, on 127.0.0.1, 127.0.0.2, …
type Lab struct {
	Binary, Dir, Engine string
	Nodes               int
	// SiteTimeout is how long the clients of LoadSite wait for a response; zero means the default of load.Config.
	SiteTimeout time.Duration
	watch       *watch // nil without nodes
}

// New starts a lab, and removes it at the end of the test. Its leader waits half a minute before it declares a silent
// node down, unless the test calls DetectFailures.
func New(t testing.TB, nodes, managers int, flags ...string) *Lab {
	t.Helper()
	return NewOn(t, EngineHost(t), nodes, managers, flags...)
}

// NewOn is like New, but uses the given engine. If engine is empty, each node uses its built-in engine.
func NewOn(t testing.TB, engine string, nodes, managers int, flags ...string) *Lab {
	t.Helper()
	l := NewOf(t, Binary(t), engine, nodes, managers, flags...)
	if _, measures := t.(*testing.B); !measures {
		l.setHeartbeat(t, patientHeartbeat)
	}
	return l
}

// NewOf is like NewOn, but starts the nodes with another binary, program. All later commands use the binary under test.
// The swarm keeps its default settings.
func NewOf(t testing.TB, program, engine string, nodes, managers int, flags ...string) *Lab {
	t.Helper()
	if err := removeShared(); err != nil { // it has the same addresses
		t.Fatal(err)
	}
	l := &Lab{Binary: Binary(t), Engine: engine, Nodes: nodes, watch: new(watch)}
	t.Cleanup(func() {
		l.watch.report(t)
		if t.Failed() {
			l.dumpLogs(t)
		}
		if err := l.remove(); err != nil {
			t.Error(err)
		}
	})
	if err := l.up(program, managers, flags...); err != nil {
		t.Fatal(err)
	}
	l.watchStatus(t)
	return l
}

func (l *Lab) watchStatus(t testing.TB) {
	t.Helper()
	var hosts []string
	for i := 1; i <= l.Nodes; i++ {
		hosts = append(hosts, l.Socket(i))
	}
	WatchStatus(t, hosts...)
}

func (l *Lab) up(program string, managers int, flags ...string) (err error) {
	if l.Dir, err = os.MkdirTemp("", tempPrefix()); err != nil {
		return err
	}
	for i := 1; i <= l.Nodes; i++ {
		l.watch.add(l.Dir, l.log(i))
	}
	args := []string{"lab", "up", "--dir", l.Dir, "--nodes", fmt.Sprint(l.Nodes), "--managers", fmt.Sprint(managers)}
	if l.Engine == "" {
		args = append(args, "--runtime", "builtin")
		if r := os.Getenv(envRuntime); r != "" {
			args = append(args, "--oci-runtime", r)
		}
	} else {
		args = append(args, "--docker-host", l.Engine)
	}
	if d := os.Getenv(envDevice); d != "" {
		args = append(args, "--task-device", d)
	}
	if out, err := Command(program, nil, append(args, flags...)...); err != nil {
		return fmt.Errorf("lab up: %w\n%s", err, out)
	}
	return nil
}

func (l *Lab) remove() error {
	var failed error
	if _, err := os.Stat(filepath.Join(l.Dir, "lab.json")); err == nil {
		if out, err := l.Run("lab", "down", "--dir", l.Dir); err != nil {
			failed = fmt.Errorf("lab down: %w\n%s", err, out)
		}
	}
	return errors.Join(failed, os.RemoveAll(l.Dir))
}

// NewOwn is like New, for tests that reach the engine only through the nodes. If the engine under test is a built-in
// one, each node runs its own engine, as in production, and the named images are loaded into the first node.
func NewOwn(t *testing.T, nodes, managers int, names ...string) *Lab {
	t.Helper()
	engine := EngineHost(t)
	if !UsesBuiltin(t, engine) {
		return NewOn(t, engine, nodes, managers)
	}
	l := NewOn(t, "", nodes, managers)
	l.LoadArchive(t, engine, names...)
	return l
}

// dumpLogs logs the end of each node's log.
func (l *Lab) dumpLogs(t testing.TB) {
	for i := 1; i <= l.Nodes; i++ {
		b, err := os.ReadFile(l.log(i))
		if err != nil {
			t.Logf("log of node%d: %v", i, err)
			continue
		}
		const last = 6 << 10
		t.Logf("log of node%d:\n%s", i, b[max(0, len(b)-last):])
	}
}

func (l *Lab) log(i int) string { return filepath.Join(l.Dir, fmt.Sprintf("node%d", i), "log") }

// Socket returns the address of node i's API, counted from 1.
func (l *Lab) Socket(i int) string {
	return "unix://" + filepath.Join(l.Dir, fmt.Sprintf("node%d", i), "meshswarm.sock")
}

// Data returns node i's data directory.
func (l *Lab) Data(i int) string { return filepath.Join(l.Dir, fmt.Sprintf("node%d", i), "data") }

// Addr returns node i's address.
func Addr(i int) string { return fmt.Sprintf("127.0.0.%d", i) }

// Run runs the command line, and returns its output.
func (l *Lab) Run(args ...string) (string, error) {
	return Command(l.Binary, nil, args...)
}

// On runs a command with node i, which must succeed.
func (l *Lab) On(t testing.TB, i int, args ...string) string {
	t.Helper()
	return must(t, l.Binary, nil, append([]string{"-H", l.Socket(i)}, args...)...)
}

// Control runs a `lab` subcommand for this lab, which must succeed.
func (l *Lab) Control(t testing.TB, args ...string) string {
	t.Helper()
	if args[0] == "down" { // it removes the swarm and its logs
		ExpectNoSwarm(t)
		CheckStatus(t)
		l.watch.report(t)
	}
	return must(t, l.Binary, nil, append([]string{"lab", args[0], "--dir", l.Dir}, args[1:]...)...)
}

// Docker runs the unmodified docker command with node i, which must succeed.
func (l *Lab) Docker(t testing.TB, i int, args ...string) string {
	t.Helper()
	return must(t, "docker", dockerAt(l.Socket(i)), args...)
}

// TryDocker is like Docker, for commands that may fail.
func (l *Lab) TryDocker(i int, args ...string) (string, error) {
	return Command("docker", dockerAt(l.Socket(i)), args...)
}
