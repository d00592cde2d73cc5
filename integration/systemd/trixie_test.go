package systemd

import (
	"bytes"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestTrixiePodmanAtBoot has an account that does not linger, so that a boot would not start its Podman.
//
//test:tags trixie
func TestTrixiePodmanAtBoot(t *testing.T) {
	skiptest.NotInCI(t)
	hosts := lab.NewHosts(t, 1)
	s := swarm{T: t, laptop: hosts.Laptop, server: hosts.AddTrixieHost(t, "server", 100, lab.TrixiePodman)}
	s.create(hosts.Servers[0])
	s.server.Login(t, "sudo loginctl disable-linger ada")
	s.wantText(s.run("meshswarm node add "+s.server.URL()), "podman.sock runs only while you are logged in")
	s.await("meshswarm status", "boot")
	s.wantText(s.server.Login(t, "meshswarm boot on 2>&1"), "warning: after a reboot the node runs no tasks", "on: ")

	// Cron starts the node without its engine, so a manager would still count for the quorum.
	s.powerOff()
	s.server.SwitchOn(t)
	s.await("meshswarm doctor server", "the node runs in cron.service")

	s.wantText(s.run("meshswarm node add --sudo "+s.server.URL()), "enable-linger")
	s.powerOff()
	s.server.SwitchOn(t)
	s.run("meshswarm service create --name db --constraint node.hostname==server shell:1 /bin/sleep 100000")
}

// TestTrixieConformance runs TestConformance of integration/engines on Debian 13, as ada, with each of its engines.
//
//test:tags trixie
func TestTrixieConformance(t *testing.T) {
	skiptest.NotInCI(t)
	suite := filepath.Join(t.TempDir(), "engines.test")
	compile := exec.Command("go", "test", "-vet=off", "-c", "-o", suite, "./integration/engines")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("compile the suite: %v\n%s", err, out)
	}
	for _, engine := range lab.TrixieEngines {
		t.Run(engine.Name, func(t *testing.T) {
			server := lab.NewHosts(t, 0).AddTrixieHost(t, "server", 100, engine)
			lab.ExpectNoSwarm(t) // the suite checks and removes its own
			server.Upload(t, suite, "engines.test")
			server.Upload(t, lab.Binary(t), "bin/meshswarm")
			server.Upload(t, shellImage(t), "bin/images/shell.tar")

			var out bytes.Buffer
			cmd := server.Command(t.Context(), `export MESHSWARM_TEST_STRICT=1 MESHSWARM_TEST_ROOT=$HOME
				export MESHSWARM_TEST_BINARY=$HOME/bin/meshswarm MESHSWARM_TEST_ENGINE=`+engine.Socket+`
				./engines.test -test.v -test.timeout 30m -test.run '^TestConformance$' 2>&1`)
			cmd.Stdout = io.MultiWriter(&out, t.Output())
			cmd.Stderr = cmd.Stdout
			if err := cmd.Run(); err != nil {
				t.Fatalf("the suite has failed: %v", err)
			}
			if !strings.Contains(out.String(), "--- PASS: TestConformance/") {
				t.Error("the suite has run no case")
			}
		})
	}
}
