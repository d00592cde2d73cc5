package monitoring

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

var picture = flag.String("picture", "", "have TestDashboard write the README's picture to this file, and nothing else")

// TestDashboard uses the page in Chromium as a user would, with three managers. The steps are in testdata/browser.
func TestDashboard(t *testing.T) {
	const dir = "integration/monitoring/testdata/browser"
	chromium := skiptest.Program(t, "chromium", "chromium")
	skiptest.Program(t, "node", "nodejs")
	if _, err := os.Stat(filepath.Join(dir, "node_modules")); err != nil {
		skiptest.Lacks(t, "%v (scripts/tools.sh installs it)", err)
	}
	store, key := backupFiles(t)
	l := lab.New(t, 3, 3)
	l.DetectFailures(t)
	l.UseWebPorts(t)
	admin, viewer := filepath.Join(l.Dir, "ann.access"), filepath.Join(l.Dir, "vic.access")
	l.On(t, 1, "access", "add", "--role", "admin", "--output", admin, "ann")
	l.On(t, 1, "access", "add", "--role", "viewer", "--output", viewer, "vic")
	var deployer string // CI leaves its step out
	if !skiptest.Once() {
		deployer = filepath.Join(l.Dir, "dan.access")
		l.On(t, 1, "access", "add", "--stack", "blog-*", "--output", deployer, "dan")
	}
	setup, err := json.Marshal(map[string]string{
		"chromium": chromium, "program": l.Binary, "lab": l.Dir, "admin": admin, "viewer": viewer,
		"deployer": deployer, "entry": lab.Addr(2) + ":" + lab.HTTPPort, "store": store, "key": key,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "dashboard.js", string(setup))
	if *picture != "" {
		l.On(t, 1, "deploy", "--detach", "-c", "examples/voting/compose.yaml", "voting")
		to, _ := filepath.Abs(*picture) // the test has a working directory
		cmd = exec.CommandContext(ctx, "node", "picture.js", string(setup), to, lab.Addr(1))
	}
	cmd.Dir, cmd.WaitDelay = dir, 10*time.Second
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) } // it ends what it has started
	out := &browserOutput{lab: l}
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	t.Logf("\n%s", out.text)
	if err != nil {
		t.Fatal(err)
	}

	// The steps leave these for the page to show.
	lab.ExpectProblem(t, health.CodeNodeDown)
	lab.ExpectProblem(t, health.CodeQuorumAtRisk)
	lab.ExpectProblem(t, health.CodeTasksMissing, "many", "shop_broken")
	lab.ExpectProblem(t, health.CodeTaskFailed, "shop_broken")
	lab.ExpectProblem(t, health.CodeSiteFails, "shop_broken")
	lab.ExpectProblem(t, health.CodeRefusals, "shop_web")
}

// backupFiles starts an S3 server, and returns the paths of the two files that `backup --outside` needs.
func backupFiles(t *testing.T) (store, key string) {
	t.Helper()
	description, _ := snapshottest.S3(t)

	dir := t.TempDir()
	store = filepath.Join(dir, "outside.conf")
	key = filepath.Join(dir, "backup.key")
	for name, text := range map[string]string{store: description, key: "correct horse battery"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return store, key
}

// browserOutput collects what the script prints, and tells the lab when the script kills a node.
type browserOutput struct {
	lab  *lab.Lab
	text []byte
}

func (o *browserOutput) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("killing ")) {
		o.lab.Disturb()
	}
	o.text = append(o.text, p...)
	return len(p), nil
}
