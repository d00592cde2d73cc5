package systemd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestMain(m *testing.M) { lab.Main(m) }

// swarm has the manager node1, and a server with systemd that has the binary but no node yet.
type swarm struct {
	*testing.T
	laptop *lab.Host
	server *lab.SystemdHost
}

func newSwarm(t *testing.T) swarm {
	t.Helper()
	hosts := lab.NewHosts(t, 1)
	s := swarm{T: t, laptop: hosts.Laptop, server: hosts.AddSystemdHost(t)}
	s.server.SwitchOn(t)
	s.create(hosts.Servers[0])
	return s
}

// create starts the swarm on its manager, and gives it the image shell:1.
func (s swarm) create(manager *lab.Host) {
	s.Helper()
	files, err := os.ReadFile(shellImage(s.T))
	if err != nil {
		s.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.laptop.Home, "shell.tar"), files, 0o644); err != nil {
		s.Fatal(err)
	}
	s.run(`mkdir bin; cp dist/meshswarm-linux-* bin/meshswarm; export PATH=$HOME/bin:$PATH`)
	s.run("meshswarm node add " + manager.URL())
	// A node is down after 20 s. That spares a starved node, and is within the 30 s in which the lab expects the swarm
	// to react to a shutdown.
	s.run("meshswarm swarm update --dispatcher-heartbeat 6s")
	s.run("meshswarm image import shell.tar shell:1")
}

// shellImage returns the archive with the files of images.Shell.
func shellImage(t *testing.T) string {
	t.Helper()
	path, err := (&images.Builder{Dir: "bin/images"}).File(images.Shell)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	return path
}

// run runs a script on the laptop.
func (s swarm) run(script string) string {
	s.Helper()
	return s.laptop.Must(s, script)
}

// await waits until the output of a script on the laptop contains a text, and returns that output.
func (s swarm) await(script, want string) (out string) {
	s.Helper()
	lab.Eventually(s, 2*time.Minute, script, func() error {
		out, _ = s.laptop.Run(script)
		if !strings.Contains(out, want) {
			return fmt.Errorf("%q is missing in:\n%s", want, out)
		}
		return nil
	})
	return out
}

func (s swarm) wantText(got string, parts ...string) {
	s.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			s.Errorf("%q is missing in:\n%s", part, got)
		}
	}
}

// likeUbuntu gives the server the defaults of Ubuntu 22.04: accounts have 5 s to stop, and cannot limit CPU.
func (s swarm) likeUbuntu() {
	s.Helper()
	s.server.Root(s, `mkdir /etc/systemd/system/user@.service.d
		cd /etc/systemd/system/user@.service.d
		printf '[Service]\nTimeoutStopSec=5\n' >timeout.conf
		printf '[Service]\nDelegate=\nDelegate=pids memory\n' >delegate.conf
		systemctl daemon-reload`)
}

func (s swarm) installBinary() {
	s.Helper()
	s.run("ssh " + s.server.URL() + " 'mkdir -p .local/bin; install /dev/fd/0 .local/bin/meshswarm' <bin/meshswarm")
}

// joinFromLogin starts the server's node over ssh, as the README does.
func (s swarm) joinFromLogin() {
	s.Helper()
	s.installBinary()
	token := strings.TrimSpace(s.run("meshswarm join-token --quiet worker 2>/dev/null"))
	s.server.Login(s, "meshswarm up --detach --join 192.0.2.1 --token "+token)
}

// startByCron adds the server without lingering, and reboots it.
func (s swarm) startByCron() {
	s.Helper()
	s.run("meshswarm node add " + s.server.URL())
	s.powerOff()
	s.server.SwitchOn(s)
	s.await("meshswarm doctor server", "the node runs in cron.service")
	s.await("meshswarm node inspect --format '{{.Status.State}}' server", "ready")
	s.wantUnit(inCron)
}

// wantUnit checks in which unit of systemd the server's node runs.
func (s swarm) wantUnit(want string) {
	s.Helper()
	s.wantText(s.server.Root(s, `pid=$(sed 's/[^0-9]*\([0-9]*\).*/\1/' /home/ada/.local/share/meshswarm/lock)
		grep ^0: /proc/$pid/cgroup`), want)
}

// startWriter starts the service db on the server, with a copy of its volume on node1. Its task takes some seconds to
// stop. The copy lacks the 20 files that the task has written last.
func (s swarm) startWriter(stopSeconds int) {
	s.Helper()
	s.run(fmt.Sprintf(`meshswarm node update --availability pause node1
		meshswarm service create --name db --mount source=data,target=/data --stop-grace-period 1m \
			--label meshswarm.volumes.copies=1 --label meshswarm.volumes.every=1h \
			--label meshswarm.volumes.failover=15s \
			shell:1 /bin/sh -c 'trap "sleep %d; exit" TERM; sleep 100000 & wait'
		meshswarm node update --availability active node1`, stopSeconds))
	s.await(runningTask, "server")
	s.await("meshswarm volume snapshot data && echo DONE", "DONE")
	s.writeFiles(20)
}

// writeFiles fills the volume of db up to a number of files.
func (s swarm) writeFiles(n int) {
	s.Helper()
	s.await(fmt.Sprintf(`meshswarm exec db /bin/sh -c 'cd /data && touch $(seq %d)' && echo DONE`, n), "DONE")
}

// runningTask prints the node and the ID of the running task of db.
const runningTask = `meshswarm ps --format '{{.Node}} {{.ID}} {{.CurrentState}}' db | grep -o '.* Running'`

func (s swarm) powerOff() {
	s.Helper()
	s.server.BeginShutdown(s)
	s.server.AwaitOff(s)
}

// wantFiles waits until db runs on a node, and checks the number of its files.
func (s swarm) wantFiles(node string, want int) {
	s.Helper()
	s.await(runningTask, node)
	const list = "meshswarm exec db /bin/sh -c 'echo files: $(ls /data | wc -l).'"
	s.wantText(s.await(list, "files: "), fmt.Sprintf("files: %d.", want))
}
