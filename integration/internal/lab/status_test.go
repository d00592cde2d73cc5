package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// endedTest stands for a test whose cleanups are about to run. It records its failure.
type endedTest struct {
	testing.TB
	name, failure string
	cleanups      []func()
}

func (e *endedTest) Name() string      { return e.name }
func (e *endedTest) Cleanup(f func())  { e.cleanups = append(e.cleanups, f) }
func (e *endedTest) Error(args ...any) { e.failure += fmt.Sprint(args...) }
func (e *endedTest) Failed() bool      { return e.failure != "" }

// Output discards the warning that the machine is overloaded. These tests exceed limits on purpose, on a fake clock.
func (e *endedTest) Output() io.Writer { return io.Discard }

func (e *endedTest) Context() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func (e *endedTest) end() (failure string) {
	for _, cleanup := range slices.Backward(e.cleanups) {
		cleanup()
	}
	return e.failure
}

func nodeWith(role string, problems ...health.Problem) statusCommand {
	return func(context.Context) ([]byte, error) {
		return json.Marshal(map[string]any{"Node": map[string]string{"Role": role}, "Problems": problems})
	}
}

func deadNode(context.Context) ([]byte, error) { return nil, errOff }

var troubledWeb = health.Problem{
	Severity: health.Warning, Kind: health.KindService, Name: "web", Text: "is troubled", Code: health.CodeTaskTrouble,
}

func TestStatusCheck(t *testing.T) {
	const unnamed, noManager = `warning "task-trouble": service web is troubled`, "lab.ExpectNoSwarm"
	troubled, worker := nodeWith("manager", troubledWeb), nodeWith("worker")
	expect := func(code health.Code, names ...string) func(testing.TB) {
		return func(t testing.TB) { ExpectProblem(t, code, names...) }
	}
	harmless := nodeWith("manager",
		health.Problem{Severity: health.Info, Code: health.CodeUpdate},
		health.Problem{Severity: health.Warning, Code: health.CodeProcessor})

	for _, c := range []struct {
		name  string
		nodes []statusCommand
		says  func(testing.TB)
		want  string // in the failure
	}{
		{"no problem", []statusCommand{nodeWith("manager")}, nil, ""},
		{"an info, and a busy machine", []statusCommand{harmless}, nil, ""},
		{"an unnamed problem", []statusCommand{troubled}, nil, unnamed},
		{"only the last node can report", []statusCommand{deadNode, worker, troubled}, nil, unnamed},
		{"a named problem", []statusCommand{troubled}, expect(health.CodeTaskTrouble), ""},
		{"a problem that is named with its service", []statusCommand{troubled}, expect(troubledWeb.Code, "web"), ""},
		{"another service is named", []statusCommand{troubled}, expect(troubledWeb.Code, "db"), unnamed},
		{"another problem is named", []statusCommand{troubled}, expect(health.CodeTaskFailed), unnamed},
		{"no manager", []statusCommand{deadNode, worker}, nil, noManager},
		{"no manager, as expected", []statusCommand{deadNode, worker}, ExpectNoSwarm, ""},
		{"a swarm, although none is expected", []statusCommand{troubled}, ExpectNoSwarm, unnamed},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			test := &endedTest{TB: t, name: "Test"}
			watchStatus(test, c.nodes...)
			if c.says != nil {
				c.says(test)
			}

			if got := test.end(); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("%s: the check reports %q, want %q", c.name, got, c.want)
			}
		})
	}
}

func TestStatusCheckWaitsForProblemsToClear(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		test, asked := &endedTest{TB: t, name: "Test"}, 0
		watchStatus(test, func(ctx context.Context) ([]byte, error) {
			asked++
			if asked < 3 {
				return nodeWith("manager", troubledWeb)(ctx)
			}
			return nodeWith("manager")(ctx)
		})
		test.Cleanup(func() { CheckStatus(test) })

		if got := test.end(); got != "" || asked != 3 {
			t.Errorf("the check asks %d times and reports %q, want 3 times and no failure", asked, got)
		}
	})
}

// Tests that use Shared in turn must not excuse each other's problems, but a subtest may cause one in its parent's lab.
func TestExpectedProblemsEndWithTheirTest(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		parent, sub := &endedTest{TB: t, name: "Test"}, &endedTest{TB: t, name: "Test/sub"}
		watchStatus(parent, nodeWith("manager", troubledWeb))
		ExpectProblem(sub, troubledWeb.Code)
		if got := sub.end() + parent.end(); got != "" {
			t.Errorf("after a subtest has named the problem, the check reports %q", got)
		}

		next := &endedTest{TB: t, name: "Test"}
		watchStatus(next, nodeWith("manager", troubledWeb))
		if next.end() == "" {
			t.Error("the check accepts a problem that only an earlier test has named")
		}
	})
}
