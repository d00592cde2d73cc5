package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
)

const (
	// statusLimit is how long problems may take to clear after a test. Statistics are collected in rounds.
	statusLimit = 30 * time.Second
	// answerLimit is for one `status`. A node that a test has frozen never answers.
	answerLimit = 30 * time.Second
)

// ofTheSetting are the problems that are true of the machine, engine or account on which labs happen to run, or of a
// lab's size. A test can neither cause nor prevent them, so none has to name them.
var ofTheSetting = []health.Code{
	// Labs share the machine with each other, and with compilers.
	health.CodeProcessor, health.CodeMemory, health.CodeSlowDisk, health.CodeDiskSpace, health.CodeElections,
	// The same lab runs on several engines, and with and without privileges.
	health.CodeOptionIgnored, health.CodePrivilegedPort,
	// Labs have as few nodes as their subject needs.
	health.CodeTwoManagers,
}

// statusCommand runs `meshswarm status --format json` with a node, and returns its standard output.
type statusCommand func(context.Context) ([]byte, error)

var errOff = errors.New("its machine is off")

// ending is what is checked when a test ends, and what the test has said about that.
type ending struct {
	// swarms has the nodes of each swarm that the test has started.
	swarms   [][]statusCommand
	expected []expectedProblem
	noSwarm  bool
	checked  bool
}

type expectedProblem struct {
	code  health.Code
	names []string // of the objects; none: any
}

// endings has the running tests, by name.
var endings = struct {
	sync.Mutex
	of map[string]*ending
}{of: map[string]*ending{}}

// changeEnding calls change with the ending of a test, and then with those of its parents.
func changeEnding(t testing.TB, change func(own *ending, parents []*ending)) {
	endings.Lock()
	defer endings.Unlock()

	name := t.Name()
	if endings.of[name] == nil {
		endings.of[name] = new(ending)
		t.Cleanup(func() {
			endings.Lock()
			defer endings.Unlock()
			delete(endings.of, name)
		})
	}

	var parents []*ending
	for other, e := range endings.of {
		if strings.HasPrefix(name, other+"/") {
			parents = append(parents, e)
		}
	}
	change(endings.of[name], parents)
}

// ExpectProblem says that the test causes a problem on purpose, so `status` may report it when the test ends. names
// limits that to some services, nodes, volumes or sites. It applies to the swarms of the test, its parents and its
// subtests.
func ExpectProblem(t testing.TB, code health.Code, names ...string) {
	changeEnding(t, func(own *ending, parents []*ending) {
		for _, e := range append(parents, own) {
			if e == own || len(e.swarms) > 0 {
				e.expected = append(e.expected, expectedProblem{code, names})
			}
		}
	})
}

// ExpectNoSwarm says that the test may end without a manager that can report on a swarm. A swarm that does work is
// checked all the same.
func ExpectNoSwarm(t testing.TB) {
	changeEnding(t, func(own *ending, _ []*ending) { own.noSwarm = true })
}

// WatchStatus adds a swarm to the check at the end of the test (CheckStatus), by the addresses of its nodes. It is for
// tests that start nodes in their own way. Call it after registering the cleanup that removes them.
func WatchStatus(t testing.TB, hosts ...string) {
	t.Helper()
	program := Binary(t)

	var nodes []statusCommand
	for _, host := range hosts {
		nodes = append(nodes, func(ctx context.Context) ([]byte, error) {
			return exec.CommandContext(ctx, program, "-H", host, "status", "--format", "json").Output()
		})
	}
	watchStatus(t, nodes...)
}

// statusScript is the statusCommand of an account on a host.
const statusScript = "PATH=$HOME/.local/bin:/usr/local/bin:$PATH meshswarm status --format json"

func watchStatus(t testing.TB, nodes ...statusCommand) {
	if _, measures := t.(*testing.B); measures {
		return
	}

	t.TempDir() // the first call registers the removal of all, which must follow the check: tasks may mount them
	changeEnding(t, func(own *ending, _ []*ending) { own.swarms = append(own.swarms, nodes) })
	t.Cleanup(func() { CheckStatus(t) })
}

// CheckStatus fails the test unless `status` of its swarms comes to have no warning or error, besides those of
// ExpectProblem. It runs by itself when a test ends that has not failed, before the first of its swarms is removed.
//
// Call it before a test takes its swarm down, and in a cleanup that takes something away from the swarm, such as a node
// or a service. Only the first call among a test's cleanups has an effect. In a subtest, it includes the swarms of the
// parents.
func CheckStatus(t testing.TB) {
	t.Helper()
	if t.Failed() || t.Skipped() {
		return
	}

	var e ending
	changeEnding(t, func(own *ending, parents []*ending) {
		e = *own
		own.checked = t.Context().Err() != nil
		for _, parent := range parents {
			e.swarms = slices.Concat(e.swarms, parent.swarms)
			e.expected = slices.Concat(e.expected, parent.expected)
			e.noSwarm = e.noSwarm || parent.noSwarm
		}
	})
	if e.checked || len(e.swarms) == 0 {
		return
	}

	if err := await(t, statusLimit, "`status` at the end of the test", e.check); err != nil {
		t.Error(err)
	}
}

// check asks each swarm once.
func (e *ending) check() error {
	var unexpected, silent []error
	for _, nodes := range e.swarms {
		problems, err := problemsOf(nodes)
		if err != nil {
			silent = append(silent, err)
		}
		for _, p := range problems {
			if !e.accepts(p) {
				line := fmt.Errorf("%s %q: %s %s %s", p.Severity, p.Code, p.Kind, p.Name, p.Text)
				unexpected = append(unexpected, line)
			}
		}
	}

	switch {
	case len(unexpected) > 0:
		return fmt.Errorf("fix a false alarm, or name a true problem with lab.ExpectProblem:\n%w",
			errors.Join(unexpected...))
	case len(silent) == len(e.swarms) && !e.noSwarm:
		return fmt.Errorf("if no swarm is meant to work, call lab.ExpectNoSwarm:\n%w", errors.Join(silent...))
	}
	return nil
}

func (e *ending) accepts(p health.Problem) bool {
	isNamed := slices.ContainsFunc(e.expected, func(x expectedProblem) bool {
		return x.code == p.Code && (len(x.names) == 0 || slices.Contains(x.names, p.Name))
	})
	return isNamed || p.Severity == health.Info || slices.Contains(ofTheSetting, p.Code)
}

// problemsOf returns the problems that the first working manager among a swarm's nodes reports.
func problemsOf(nodes []statusCommand) ([]health.Problem, error) {
	failures := []error{errors.New("a swarm has no working manager")}
	for i, node := range nodes {
		problems, err := node.problems()
		if err == nil {
			return problems, nil
		}
		failures = append(failures, fmt.Errorf("node %d: %w", i+1, err))
	}
	return nil, errors.Join(failures...)
}

func (command statusCommand) problems() ([]health.Problem, error) {
	ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
	defer cancel()

	out, err := command(ctx)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("%w: %s", err, bytes.TrimSpace(exit.Stderr))
	}
	if err != nil {
		return nil, err
	}

	var status struct {
		Node     struct{ Role, Error string }
		Problems []health.Problem
	}
	if err := json.Unmarshal(out, &status); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	if status.Node.Role != "manager" {
		return nil, fmt.Errorf("it is no manager: %+v", status.Node)
	}
	return status.Problems, nil
}
