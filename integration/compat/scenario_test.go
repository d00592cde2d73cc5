package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/compattest"
)

const testdata = "integration/compat/testdata/"

// outputs are the kinds of lines whose results are compared.
var outputs = map[string]compattest.Output{
	"prose": compattest.Prose, "data": compattest.Data, "streams": compattest.Streams,
	"json": compattest.JSON, "table": compattest.Table,
}

// step is a command of the scenario, with its result in one version.
type step struct {
	kind, command string
	failsToday    bool
	began         time.Time
	compattest.Result
}

// stepsOf returns the results of the scenario with a program.
func stepsOf(t *testing.T, version, program string) (steps []step) {
	t.Run(version, func(t *testing.T) { steps = play(t, program) }) // the lab ends with the subtest
	if steps == nil {
		t.Fatalf("the scenario has not finished with %s", version)
	}
	return steps
}

// play runs the scenario with a program, on a new swarm of that program.
func play(t *testing.T, program string) (steps []step) {
	scenario, err := txtar.ParseFile(testdata + "everyday.txtar")
	if err != nil {
		t.Fatal(err)
	}
	s := newSwarm(t, program, scenario)
	for line := range strings.Lines(string(scenario.Comment)) {
		kind, command, _ := strings.Cut(strings.TrimSpace(line), " ")
		command, fails := strings.CutPrefix(strings.TrimSpace(command), "! ")
		switch _, compared := outputs[kind]; {
		case kind == "", kind == "#":
		case kind == "until":
			s.await(t, command)
		case compared:
			next := step{kind: kind, command: command, failsToday: fails, began: time.Now(),
				Result: s.run(t, command)}
			t.Logf("%s: exit code %d\n%.500s%.500s", command, next.Code, next.Stdout, next.Stderr)
			steps = append(steps, next)
		default:
			t.Fatalf("the scenario has a line of an unknown kind: %s", line)
		}
	}
	s.addAudit(t, steps)
	return steps
}

// swarm is a manager and a worker, and a shell in which meshswarm is the nodes' program.
type swarm struct {
	*lab.Lab
	dir string
	env []string
}

func newSwarm(t *testing.T, program string, files *txtar.Archive) *swarm {
	s := &swarm{Lab: lab.NewOf(t, program, "", 2, 1), dir: t.TempDir()}
	lab.ExpectProblem(t, health.CodeUpdate, "attached_app", "detached_app") // their pre_start hooks fail
	lab.ExpectProblem(t, health.CodeDeployFailed)
	s.Binary = program
	s.TolerateRestarts(t) // or a starved node would count as down
	s.On(t, 1, "swarm", "update", "--web-http-port", "18081", "--web-https-port", "18443")
	builder := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	if err := builder.Ensure(t.Context(), lab.Connect(t, s.Socket(1)), images.Tools); err != nil {
		t.Fatal(err)
	}
	if err := txtar.Write(files, s.dir); err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	if err := os.Symlink(program, filepath.Join(home, "meshswarm")); err != nil {
		t.Fatal(err)
	}
	s.env = []string{
		"HOME=" + home, "PATH=" + home + ":" + os.Getenv("PATH"), "TZ=UTC",
		"MESHSWARM_HOST=" + s.Socket(1), "IMAGE=" + images.Tools,
	}
	return s
}

func (s *swarm) run(t *testing.T, command string) compattest.Result {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", command)
	cmd.Dir, cmd.Env = s.dir, s.env
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = time.Minute
	err := cmd.Run()
	code := cmd.ProcessState.ExitCode()
	if code < 0 {
		t.Fatalf("%s: %v\n%s%s", command, err, &stdout, &stderr)
	}
	return compattest.Result{Code: code, Stdout: mask(stdout.String()), Stderr: mask(stderr.String())}
}

func (s *swarm) await(t *testing.T, command string) {
	lab.Eventually(t, 3*time.Minute, command, func() error {
		if r := s.run(t, command); r.Code != 0 {
			return fmt.Errorf("exit code %d: %s%s", r.Code, r.Stdout, r.Stderr)
		}
		return nil
	})
}

// addAudit gives each step the entries that are dated between its start and the next step's.
func (s *swarm) addAudit(t *testing.T, steps []step) {
	entries, err := api.New(lab.Connect(t, s.Socket(1))).Audit(t.Context(), "self", "")
	if err != nil || len(entries) == 0 {
		t.Fatalf("the audit log has %d entries: %v", len(entries), err)
	}
	for _, e := range entries {
		next, _ := slices.BinarySearchFunc(steps, e.Time, func(s step, at time.Time) int { return s.began.Compare(at) })
		if next == 0 {
			continue
		}
		cause := &steps[next-1]
		wasRetried := e.Status >= 400 && cause.Code == 0 // that depends on timing
		if !wasRetried {
			text := fmt.Sprintf("%s: %s, status %d, via %s", e.Action, mask(e.Object), e.Status, e.Via)
			if e.From != "" { // the socket's account differs between machines
				text += ", by " + e.Who
			}
			t.Logf("%s: audit entry %s", cause.command, text)
			cause.Audit = append(cause.Audit, text)
		}
	}
}

var (
	timestamp = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z`)
	// An ID may consist of only letters or only digits, so it is recognized by its length.
	id = regexp.MustCompile(`\b([a-z0-9]{12}|[a-z0-9]{25}|[a-f0-9]{32,64})\b`)
)

// mask replaces what differs from run to run. An ID becomes as many ones, which leaves a number in JSON valid.
func mask(text string) string {
	text = timestamp.ReplaceAllString(text, "TIME")
	return id.ReplaceAllStringFunc(text, func(id string) string { return strings.Repeat("1", len(id)) })
}
