package network

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestDrillReachesNothing restores the swarm of the first machine on the second, whose tasks could reach the outside.
func TestDrillReachesNothing(t *testing.T) {
	skiptest.NotInCI(t)
	const byName, byAddress = "api.example.com:80", "203.0.113.1:80"
	m := lab.NewMachinesWithEngines(t, 2)
	world, drill := newOutside(t, m), m.Nodes[1]
	at := func(i int) []string {
		return []string{"--listen-addr", lab.MachineAddr(i), "--advertise-addr", lab.MachineAddr(i)}
	}
	// await runs a command in the drill until its output has a text.
	await := func(want string, args ...string) {
		t.Helper()
		lab.Eventually(t, egressPatience, strings.Join(args, " ")+" prints "+want, func() error {
			out, _ := lab.Command(m.Binary, nil, append([]string{"-H", drill.Host}, args...)...)
			if !strings.Contains(out, want) {
				return errors.New(out)
			}
			return nil
		})
	}
	running := func(service string) string {
		return m.On(2, "service", "ps", "--quiet", "--filter", "desired-state=running", service)
	}

	key, backup := filepath.Join(drill.Dir, "backup.key"), filepath.Join(drill.Dir, "swarm.backup")
	if err := os.WriteFile(key, []byte("correct horse battery\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Start(1, at(1)...)
	lab.ImportImage(t, m.Nodes[0].Host, images.Probe)
	m.On(1, "network", "create", "shop")
	for name, network := range map[string]string{"worker": "shop", "mailer": "host"} {
		m.On(1, "service", "create", "--detach", "--name", name, "--network", network, "--dns", lab.MachineAddr(254),
			"--stop-grace-period", "0s", "--no-resolve-image", images.Probe) // each import has another digest
	}
	m.On(1, "backup", "--passphrase-file", key, backup)
	m.On(1, "down")

	out, err := lab.Command(m.Binary, nil, "restore", "--data-dir", filepath.Join(drill.Dir, "d"),
		"--passphrase-file", key, backup)
	if err != nil {
		t.Fatalf("restore: %v\n%s", err, out)
	}
	m.Start(2, at(2)...)
	lab.ImportImage(t, drill.Host, images.Probe)
	await("node1 Down", "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
	m.On(2, "node", "rm", "--force", "node1")

	await("refused", "exec", "worker", "/probe", "tcp", byAddress)
	await("until `meshswarm swarm take-over`", "run", "--entrypoint", "/probe", "worker", "tcp", byName)
	await("api.example.com", "service", "explain", "worker")
	await("cannot be confined", "status")
	task := running("worker")

	m.KillAgent(2)
	m.Start(2, at(2)...)
	await("refused", "exec", "worker", "/probe", "tcp", byAddress)
	if hits, queries := world.reached(byAddress), world.asked("api.example.com"); hits+queries > 0 {
		t.Errorf("the drill has made %d connections and %d queries", hits, queries)
	}

	m.On(2, "swarm", "take-over")
	await("open", "exec", "worker", "/probe", "tcp", byName)
	await("1/1", "service", "ls", "--filter", "name=mailer")
	if now := running("worker"); now != task {
		t.Errorf("after the take-over, the service has the task %q instead of %q", now, task)
	}
}
