package network

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/closed"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state/egress"
)

const (
	egressPatience = 3 * time.Minute
	firstList      = "api.example.com:80,api.example.com:7000,*.example.net:80,store.example.com:80," +
		"fixed.example.com:80,203.0.113.128/25:81"
)

// cachingClient looks up one name once. From its first moment on, it connects to that address and to a forbidden one
// again and again. It also holds a connection, and reports its end.
const cachingClient = `
const net = require('net');
const touch = (host, port) => net.connect(port, host).on('connect', function () { this.end() }).on('error', () => {});
const forbidden = () => touch('203.0.113.66', 80);
forbidden();
require('dns').lookup('store.example.com', 4, (err, cached) => {
  if (err) throw err;
  setInterval(() => { touch(cached, 80); forbidden() }, 200);
});
process.on('SIGUSR2', () => net.connect(7000, 'api.example.com')
  .on('connect', () => console.log('holding')).on('error', e => console.log('ended', e.code)).resume());
`

// rotatingClient looks up 2,000 addresses of one name, and only then connects to each.
const rotatingClient = `
(async () => {
  const all = new Set();
  while (all.size < 2000) all.add((await require('dns').promises.resolve4('store.example.com'))[0]);
  for (const host of all) {
    await new Promise((resolve, reject) =>
      require('net').connect(80, host).on('connect', function () { this.end(); resolve() }).on('error', reject));
  }
  console.log(all.size, 'reached');
})();
`

// aptUpdate reads the repository at $1, and keeps all of apt's files in /tmp.
const aptUpdate = `mkdir -p /tmp/apt/lists/partial && echo "deb [trusted=yes] $1 ./" >/tmp/apt/sources.list &&
apt-get update -o Dir::Etc=/tmp/apt -o Dir::State=/tmp/apt -o Dir::Cache=/tmp/apt -o Dir::State::status=/dev/null \
-o APT::Sandbox::User=root -o Acquire::Retries=0 -o APT::Update::Error-Mode=any && cat /tmp/apt/lists/*Packages`

// egressLab is a manager, a worker with the service "app", and the outside.
type egressLab struct {
	*lab.Machines
	*outside
	t *testing.T
	// next is a program to which the worker can be upgraded.
	next string
}

// TestEgressList runs this machine's curl, apt and Node.js in a service with an egress list. TestNetwork has the case
// for CI.
func TestEgressList(t *testing.T) {
	skiptest.NotInCI(t)
	for program, debianPackage := range map[string]string{"curl": "curl", "apt-get": "apt", "node": "nodejs"} {
		skiptest.Program(t, "/usr/bin/"+program, debianPackage)
	}
	for _, engine := range []string{"native", "gvisor-landlock", "docker"} {
		t.Run(engine, func(t *testing.T) {
			e := newEgressLab(t, engine)
			e.checkDestinations()
			e.checkOtherTasks()
			e.checkRestart()
			e.checkUpgradeAndChange()
			e.checkPublic()
			if n := e.reached("203.0.113.66:80"); n > 0 {
				t.Errorf("the forbidden server has had %d connections", n)
			}
		})
	}
}

func newEgressLab(t *testing.T, engine string) *egressLab {
	m := lab.NewMachinesWithEngines(t, 2)
	e := &egressLab{Machines: m, outside: newOutside(t, m), t: t}
	worker := m.Nodes[1]
	put := func(name, content string) string {
		path := filepath.Join(worker.Dir, name)
		if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
		return path
	}
	program, err := os.ReadFile(m.Binary)
	if err != nil {
		t.Fatal(err)
	}
	worker.Binary, e.next = put("installed", string(program)), put("next", string(program)+"\x00")
	resolvConf := put("resolv.conf", "search corp.lan\nnameserver "+lab.MachineAddr(254)+"\n")
	worker.Wrapper = []string{"unshare", "--mount", "sh", "-c", "mount --bind " + resolvConf + " /etc/resolv.conf && " +
		`echo 0 2147483647 >/proc/sys/net/ipv4/ping_group_range && exec "$@"`, "sh"}
	switch engine {
	case "docker":
		m.Engine = lab.DockerHost(t)
	case "native":
		worker.Flags = []string{"--oci-runtime", "native"}
	default:
		worker.Wrapper = append(worker.Wrapper, closed.Args(closed.Namespaces)...)
		m.WithoutPrivileges()
	}
	m.Swarm(1)
	m.On(1, "swarm", "update", "--dispatcher-heartbeat", "1m")
	if engine != "docker" {
		lab.ImportImage(t, worker.Host, images.Probe)
		if info, err := worker.API.Info(t.Context()); err != nil || info.DefaultRuntime != engine {
			t.Fatalf("the runtime is %q: %v", info.DefaultRuntime, err)
		}
	}
	m.On(1, "network", "create", "--ipv6", "dual")
	args := []string{
		"service", "create", lab.Unwatched, "--name", "app", "--network", "dual",
		"--constraint", "node.hostname==node2",
		"--label", egress.Label + "=" + firstList, "--host", "fixed.example.com:203.0.113.5", "--env", "TIMEOUT=1m",
		"--label", `meshswarm.pre_start=sh -c "/probe tcp 203.0.113.66:80; /probe tcp 203.0.113.200:81"`,
		"--stop-grace-period", "0s", "--mount", "type=tmpfs,dst=/tmp", "--env", "PATH=/usr/bin",
	}
	for _, dir := range []string{"/usr", "/lib", "/lib64", "/bin"} {
		if real, err := filepath.EvalSymlinks(dir); err == nil {
			args = append(args, "--mount", "type=bind,readonly,src="+real+",dst="+dir)
		}
	}
	m.On(1, append(args, images.Probe, "node", "-e", cachingClient)...)
	e.awaitCachedAddress("at first")
	return e
}

// expect runs a command line of meshswarm, whose output must contain a text.
func (e *egressLab) expect(want string, args ...string) {
	e.t.Helper()
	out, err := lab.Command(e.Binary, nil, append([]string{"-H", e.Nodes[0].Host}, args...)...)
	if !strings.Contains(out, want) {
		e.t.Errorf("%.200s: want %q, got %v\n%s", strings.Join(args, " "), want, err, out)
	}
}

// expectInTask runs shell commands in the task. Each is followed by a text that its output must contain.
func (e *egressLab) expectInTask(pairs ...string) {
	e.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		e.expect(pairs[i+1], "exec", "app", "sh", "-c", pairs[i])
	}
}

// awaitCachedAddress waits for two more connections to the address that cachingClient has looked up.
func (e *egressLab) awaitCachedAddress(when string) {
	e.t.Helper()
	const cached = "172.30.0.1:80"
	before := e.reached(cached)
	lab.Eventually(e.t, egressPatience, "connections to the cached address "+when, func() error {
		if e.reached(cached) < before+2 {
			return errors.New("none")
		}
		return nil
	})
}

func (e *egressLab) awaitOutput(want string, args ...string) {
	e.t.Helper()
	lab.Eventually(e.t, egressPatience, want, func() error {
		out, err := lab.Command(e.Binary, nil, append([]string{"-H", e.Nodes[0].Host}, args...)...)
		if !strings.Contains(out, want) {
			return fmt.Errorf("%s %w", out, lab.ErrOr(err))
		}
		return nil
	})
}

func (e *egressLab) checkDestinations() {
	const noName, noConnection = "curl: (6)", "curl: (7)"
	e.expectInTask(
		"curl -sS -4 http://api.example.com/", "hello",
		"curl -sS -6 http://api.example.com/", "hello",
		"curl -sS http://api.example.com:81/", noConnection,
		"curl -sS http://www.example.net/", "hello",
		"curl -sS http://fixed.example.com/", "hello",
		"curl -sS http://203.0.113.129:81/", "hello",
		"curl -sS http://203.0.113.129/", noConnection,
		"curl -sS http://[2001:db8:2::2]/", noConnection,
		"curl -sS http://secret.example.org/", noName,
		"/probe lookup secret.example.org TXT tcp:127.0.0.11:53", "NXDOMAIN",
		"/probe udp api.example.com:7000 echo", "echo",
		"/probe udp [2001:db8:2::1]:7000 echo", "echo",
		"/probe udp "+lab.MachineAddr(254)+":53 echo", "refused",
		"/probe udp [2001:db8:2::2]:7000 echo", "refused",
	)
	e.expect("Package: hello", "exec", "app", "sh", "-c", aptUpdate, "sh", "http://deb.example.net/")
	e.expect("Could not resolve", "exec", "app", "sh", "-c", aptUpdate, "sh", "http://secret.example.org/")
	e.expect("2000 reached", "exec", "app", "node", "-e", rotatingClient)
	if !strings.Contains(e.t.Name(), "gvisor") { // it has no raw sockets
		e.expectInTask("/probe ping api.example.com", "pong", "TIMEOUT=1s /probe ping 203.0.113.66", "timeout")
	}
	if n := e.asked("secret"); n > 0 {
		e.t.Errorf("the name server has had %d queries for a refused name", n)
	}
}

// checkOtherTasks checks the hook that has run, `run`, and a job with its own name server and no network.
func (e *egressLab) checkOtherTasks() {
	if e.reached("203.0.113.200:81") != 1 {
		e.t.Error("the hook has not reached an allowed address")
	}
	e.expect("refused\nopen", "run", "app", "sh", "-c", "/probe tcp 203.0.113.66:80; /probe tcp api.example.com:80")
	e.On(1, "service", "create", "--name", "job", "--mode", "replicated-job", "--constraint", "node.hostname==node2",
		"--dns", lab.MachineAddr(254), "--label", egress.Label+"=www.example.net", "--env", "TIMEOUT=1m",
		images.Probe, "/probe", "get", "http://www.example.net/")
	e.awaitOutput("hello", "service", "logs", "job")
}

// checkRestart kills the worker's agent, and starts it while the manager is away.
func (e *egressLab) checkRestart() {
	e.PlugCable(1, false)
	e.KillAgent(2)
	e.Start(2)
	e.awaitCachedAddress("after a restart")
	e.PlugCable(1, true)
	e.awaitOutput("hello", "exec", "app", "curl", "-sS", "http://api.example.com/")
}

// checkUpgradeAndChange changes the list while a connection is still in the agent that was replaced.
func (e *egressLab) checkUpgradeAndChange() {
	tasks := e.On(1, "service", "ps", "--quiet", "app")
	e.On(1, "exec", "app", "sh", "-c", "kill -USR2 1")
	e.awaitOutput("holding", "service", "logs", "app")
	e.On(1, "upgrade", "--timeout", egressPatience.String(), "--to", e.next, "node2")
	e.awaitCachedAddress("after an upgrade")
	if logs := e.On(1, "service", "logs", "app"); strings.Contains(logs, "ended") {
		e.t.Errorf("the upgrade has ended a connection:\n%s", logs)
	}
	e.setList("store.example.com:80,secret.example.org")
	e.awaitOutput("ended ECONNRESET", "service", "logs", "app")
	e.awaitCachedAddress("after a change")
	e.expectInTask("curl -sS http://secret.example.org/", "hello", "curl -sS http://203.0.113.1/", "curl: (7)")
	if now := e.On(1, "service", "ps", "--quiet", "app"); now != tasks {
		e.t.Errorf("the tasks are %q, and were %q", now, tasks)
	}
}

func (e *egressLab) setList(list string) {
	e.On(1, "service", "update", "--detach", "--label-add", egress.Label+"="+list, "app")
}

func (e *egressLab) checkPublic() {
	e.On(1, "service", "create", lab.Unwatched, "--name", "shop", "--constraint", "node.hostname==node2",
		"--web", "shop.example.org:8080,http", "--hostname", "the-shop", images.Probe)
	e.setList("public:81")
	e.awaitOutput("hello", "exec", "app", "curl", "-sS", "http://www.example.net:81/")
	e.expectInTask(
		"curl -sS http://[2001:db8:2::2]:81/", "hello",
		"/probe tcp "+machinePublic+":81", "refused",
		"/probe tcp [2001:db8:1::2]:81", "refused",
		"/probe tcp [2001:db8:1::fe]:81", "refused",
		"/probe tcp "+lab.MachineAddr(254)+":81", "refused",
	)
	e.On(1, "service", "create", lab.Unwatched, "--name", "visitor", "--constraint", "node.hostname==node2",
		"--label", egress.Label+"=public", "--env", "TIMEOUT=1m", images.Probe)
	e.awaitOutput("the-shop", "exec", "visitor", "/probe", "get", "http://shop.example.org/")
	e.expect("refused", "exec", "visitor", "/probe", "tcp", "shop.example.org:81")
}
