package systemd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const (
	inUnit  = "/user@23458.service/app.slice/meshswarm.service"
	inLogin = "/session-"
	inCron  = "/cron.service"
)

func TestMachine(t *testing.T) {
	scenarios := []struct {
		name string
		run  func(swarm)
	}{
		{"from a login to the unit", loginToUnit},
		{"shutdown in a login", shutdownInLogin},
		{"shutdown right after boot on", shutdownAfterBootOn},
		{"shutdown in the unit on Debian", shutdownInUnit},
		{"shutdown in five seconds", hastyShutdown},
		{"shutdown under cron", shutdownUnderCron},
		{"shutdown under cron without a network", shutdownWithoutNetwork},
		{"from cron to the unit", cronToUnit},
		{"by hand from cron to the unit", cronToUnitByHand},
		{"logind kills at logout", killedAtLogout},
		{"nodes that cannot move", nodesThatCannotMove},
		{"uidmap", uidmapForNewNode},
	}
	if skiptest.Once() {
		scenarios = scenarios[:1]
	}
	for _, scenario := range scenarios {
		t.Run(scenario.name, func(t *testing.T) { scenario.run(newSwarm(t)) })
	}
}

// loginToUnit starts a node over ssh on a machine like Ubuntu, and follows the advice of `status` and doctor. A
// task that needs more than Ubuntu's five seconds then stops in order.
func loginToUnit(s swarm) {
	s.likeUbuntu()
	s.joinFromLogin()
	s.startWriter(6)
	task := s.run(runningTask)

	s.server.Root(s, "loginctl enable-linger ada")
	s.wantText(s.server.Login(s, "meshswarm boot on"), "has restarted in its unit", "by systemd")
	s.wantUnit(inUnit)
	s.await("meshswarm status", "node server has too little time to stop")
	report := s.server.Login(s, "meshswarm doctor || true")
	s.wantText(report, "user@23458.service gives the node only 5s", "time to stop at a shutdown, and limits on CPU")

	_, step, _ := strings.Cut(report, "for: ports 80 and 443")
	_, step, _ = strings.Cut(step, "-> ")
	step, _, _ = strings.Cut(step, "\n")
	s.server.Login(s, step)
	s.wantText(s.server.Root(s, "systemctl show user@23458 -p TimeoutStopUSec -p DelegateControllers"),
		"=15min", "=cpu memory pids")
	s.wantText(s.server.Root(s, "systemctl show user@1234 -p TimeoutStopUSec"), "=5s")
	if report := s.server.Login(s, "meshswarm doctor || true"); strings.Contains(report, "step for root") {
		s.Errorf("after the step for root:\n%s", report)
	}
	if now := s.run(runningTask); now != task {
		s.Errorf("the task was %s and is %s", task, now)
	}

	// The first task is still in the login.
	s.run("meshswarm service update --force --detach=false db")
	s.writeFiles(40)
	s.powerOff()
	s.wantFiles("node1", 40)
	s.expectServerOff()
}

// expectServerOff names the problems of a swarm whose server stays off, so that node1 has nowhere to send copies.
func (s swarm) expectServerOff() {
	lab.ExpectProblem(s, health.CodeNodeDown, "server")
	lab.ExpectProblem(s, health.CodeVolumeCopy, "data")
}

// shutdownInLogin has systemd send SIGTERM and SIGHUP to the node and its task.
func shutdownInLogin(s swarm) {
	s.joinFromLogin()
	s.startWriter(0)
	s.wantUnit(inLogin)
	s.powerOff()
	s.wantFiles("node1", 20)
	s.expectServerOff()
}

// shutdownAfterBootOn has the node in its unit, and its task still in the login, which systemd stops first.
func shutdownAfterBootOn(s swarm) {
	s.server.Root(s, "loginctl enable-linger ada")
	s.joinFromLogin()
	s.startWriter(0)
	s.server.Login(s, "meshswarm boot on")
	s.wantUnit(inUnit)
	s.powerOff()
	s.wantFiles("node1", 20)
	s.expectServerOff()
}

// shutdownInUnit has Debian's two minutes for a task that needs six seconds.
func shutdownInUnit(s swarm) {
	s.run("meshswarm node add --sudo " + s.server.URL())
	s.wantUnit(inUnit)
	s.startWriter(6)
	s.powerOff()
	s.wantFiles("node1", 20)
	s.expectServerOff()
}

// hastyShutdown has Ubuntu's five seconds for a task that needs more. The volume waits for its machine.
func hastyShutdown(s swarm) {
	s.likeUbuntu()
	s.server.Root(s, "loginctl enable-linger ada")
	s.wantText(s.run("meshswarm node add "+s.server.URL()), "for time to stop at a shutdown")
	s.startWriter(20)
	s.powerOff()
	s.await("meshswarm status", "lacks the last writes")
	s.server.SwitchOn(s)
	s.wantFiles("server", 20)
	lab.ExpectProblem(s, health.CodeShutdown, "server")
	s.wantUnit(inUnit)
}

// shutdownUnderCron keeps systemd from getting as far as signalling the node.
func shutdownUnderCron(s swarm) {
	s.startByCron()
	s.startWriter(0)
	s.await("meshswarm status", "node server does not run in its systemd unit")
	s.server.Root(s, "touch /run/hold-network")
	s.server.BeginShutdown(s)
	s.wantFiles("node1", 20)
	s.expectServerOff()
	s.server.Root(s, "rm /run/hold-network")
	s.server.AwaitOff(s)
}

// shutdownWithoutNetwork loses the network before the final snapshot. The volume waits for its machine.
func shutdownWithoutNetwork(s swarm) {
	s.startByCron()
	s.startWriter(20)
	s.server.Root(s, "touch /run/hold-network")
	s.server.BeginShutdown(s)
	s.await("meshswarm volume inspect data", `"Stopping": true`)
	s.server.Root(s, "rm /run/hold-network")
	s.server.AwaitOff(s)
	s.await("meshswarm status", "lacks the last writes")
	s.server.SwitchOn(s)
	s.wantFiles("server", 20)
	lab.ExpectProblem(s, health.CodeShutdown, "server")
}

// cronToUnit runs `node add --sudo` for a node that cron has started.
func cronToUnit(s swarm) {
	s.likeUbuntu()
	s.startByCron()
	s.wantText(s.run("meshswarm doctor server || true"), "enable-linger", "meshswarm boot on")
	s.wantText(s.run("meshswarm node add --sudo "+s.server.URL()), "running: sudo mkdir", "running: sudo loginctl")
	s.wantUnit(inUnit)
	s.wantText(s.server.Login(s, "crontab -l 2>&1 || true"), "no crontab")
	s.wantText(s.run("meshswarm node rm "+s.server.URL()),
		"zz-meshswarm.conf", "60-meshswarm-ports.conf", "disable-linger")
}

// cronToUnitByHand moves a node whose socket was not in the runtime directory, and is there afterward.
func cronToUnitByHand(s swarm) {
	s.joinFromLogin()
	s.wantText(s.server.Login(s, "meshswarm boot on"), "cron")
	s.powerOff()
	s.server.SwitchOn(s)
	s.await("meshswarm doctor server", "the node runs in cron.service")
	s.wantText(s.run("meshswarm node add --sudo "+s.server.URL()), "was already worker")
	s.wantUnit(inUnit)
	s.wantText(s.server.Login(s, "meshswarm down && meshswarm up --detach"), "outside of its systemd unit")
}

// killedAtLogout checks that `node add` refuses a machine whose logind would kill the node.
func killedAtLogout(s swarm) {
	s.server.Root(s, `printf '[Login]\nKillUserProcesses=yes\n' >/etc/systemd/logind.conf
		systemctl restart systemd-logind`)
	add := "meshswarm node add " + s.server.URL()
	s.wantText(s.run("! "+add), "would kill its node at the logout", "sudo loginctl enable-linger")
	s.run(add + " --sudo")
	s.wantText(s.run(add+" -- --label place=rack"), "has restarted with other flags")
	lab.Eventually(s, time.Minute, "the end of all logins", func() error {
		if sessions := s.server.Root(s, "loginctl --no-legend list-sessions"); sessions != "" {
			return errors.New(sessions)
		}
		return nil
	})
	s.wantUnit(inUnit)
}

// nodesThatCannotMove checks that `boot on` never leaves a manager down or locked.
func nodesThatCannotMove(s swarm) {
	const dropIns = ".config/systemd/user/meshswarm.service.d"
	s.server.Root(s, "loginctl enable-linger ada")
	s.installBinary()
	s.server.Login(s, "meshswarm up --detach; mkdir -p "+dropIns+
		`; printf '[Service]\nExecStartPre=/bin/false\n' >`+dropIns+"/broken.conf")
	s.wantText(s.server.Login(s, "! meshswarm boot on"), "it runs in the background again")

	s.server.Login(s, "rm -r "+dropIns+"; meshswarm swarm update --autolock=true")
	s.wantText(s.server.Login(s, "meshswarm boot on"), "a restart would lock this manager")
	s.wantUnit(inLogin)

	s.server.Login(s, "meshswarm swarm update --autolock=false")
	s.wantText(s.server.Login(s, "meshswarm boot on; meshswarm node ls"), "has restarted in its unit", "Leader")
	s.wantUnit(inUnit)
}

// uidmapForNewNode has an account with a range of IDs, on a machine that can install no package.
func uidmapForNewNode(s swarm) {
	s.server.Root(s, `echo ada:100000:65536 | tee /etc/subuid >/etc/subgid
		mount --bind /dev/null /usr/bin/newuidmap`)
	add := "meshswarm node add --sudo " + s.server.URL()
	s.wantText(s.run(add), "its containers get emulated users, because `sudo apt-get")
	if out := s.run(add); strings.Contains(out, "apt-get") {
		s.Errorf("a node that has run would get other users:\n%s", out)
	}
}
