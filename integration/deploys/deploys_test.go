package deploys

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/load"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestMain(m *testing.M) { lab.Main(m) }

// TestDeploys runs its scenarios side by side in one swarm, because they mostly wait. It takes two rounds, since the
// client load of all of them would be too much for two processors.
//
//test:tags alone
func TestDeploys(t *testing.T) {
	l := lab.NewOn(t, "", 3, 1)
	l.LoadArchive(t, lab.EngineHost(t), images.Web, images.Postgres)
	l.UseWebPorts(t)
	working := scenarios{
		"never listens": testNeverListens, "routes move": testRoutesMove, "hooks and history": testHooksAndHistory,
		"README": testREADME, "stop and start": testStopAndStart,
	}
	for _, c := range updates {
		working["update/"+c.name] = c.run
	}
	working.run(t, l)
	troubled := scenarios{
		"port only": testPortOnly, "killed command": testKilledCommand, "quick deploys": testQuickDeploys,
		"terminal": testTerminal, "undone": testUndone, "fails unwatched": testFailsUnwatched,
		"first deploys at once": testFirstDeploysAtOnce,
	}
	if !skiptest.Once() {
		troubled["edit on a node"] = testEditOnNode
	}
	for _, b := range brokenVersions {
		troubled["broken/"+b.how] = b.run
	}
	troubled.run(t, l)
}

type scenarios map[string]func(*testing.T, *lab.Lab)

func (s scenarios) run(t *testing.T, l *lab.Lab) {
	var all sync.WaitGroup
	for name, test := range s {
		all.Go(func() { t.Run(name, func(t *testing.T) { test(t, l) }) })
	}
	all.Wait()
}

// try runs a command with the manager, and returns its output and exit code.
func try(t *testing.T, l *lab.Lab, stdin string, args ...string) (string, int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), l.Binary, append([]string{"-H", l.Socket(1)}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// expect runs a command, which has to end with a code, and to print texts in this order.
func expect(t *testing.T, l *lab.Lab, stdin, line string, code int, texts ...string) string {
	t.Helper()
	out, got := try(t, l, stdin, strings.Fields(line)...)
	if got != code {
		t.Fatalf("%s: exit code %d, want %d:\n%s", line, got, code, out)
	}
	rest := out
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			t.Fatalf("%s: %q is missing, or out of order:\n%s", line, text, out)
		}
	}
	return out
}

// underLoad makes changes while a site gets quick and slow requests through all nodes. None may fail.
func underLoad(t *testing.T, l *lab.Lab, host string, change func()) {
	t.Helper()
	stops := []func() load.Report{l.LoadSite(t, 6, host, "/name"), l.LoadSite(t, 0, host, "/slow?for=1s")}
	change()
	for _, stop := range stops {
		checkNoneFailed(t, stop())
	}
}

// loadPort sends requests to a published port of node 2, each over a new connection. A dozen scenarios run at once,
// so it takes a small share of what the machine can answer.
func loadPort(t *testing.T, port int) (stop func() load.Report) {
	t.Helper()
	url := fmt.Sprintf("http://%s:%d/name", lab.Addr(2), port)
	lab.AnswerOf(t, url)
	ctx, cancel := context.WithCancel(t.Context())
	report := make(chan load.Report, 1)
	config := load.Config{URLs: []string{url}, Rate: lab.Offered() / 12, Workers: 4, Timeout: time.Minute}
	go func() { report <- load.Run(ctx, config) }()
	return func() load.Report {
		cancel()
		return <-report
	}
}

func checkNoneFailed(t *testing.T, r load.Report) {
	t.Helper()
	if r.Failed > 0 || r.Sent == 0 {
		t.Errorf("%d of %d requests failed:\n%s", r.Failed, r.Sent, strings.Join(r.Errors, "\n"))
	}
}
