package laptop

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const twoNetworks = `services:
  web:
    build: .
    image: shop:1
    environment: {REDIS: ""}
    networks: {back: {aliases: [www]}, other: {}}
    deploy: {mode: global, update_config: {order: start-first, parallelism: 0, monitor: 1ms}}
  hidden:
    image: shop:1
    networks: [other]
networks:
  back: {internal: true}
  other: {}
`

const previewProject = `services:
  web:
    build: .
    environment: {REDIS: ""}
    x-web: ${DOMAIN:-shop.example.org}:8080,http
    volumes: ["data:/data"]
    x-backup: ${BACKUP:-true}
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1ms}}
volumes: {data: {}}
`

// watchDashboard prints the name of a node from the stream that the page would get.
const watchDashboard = `coproc { exec meshswarm dashboard --no-browser --port 8700; }
trap "kill $COPROC_PID; wait" EXIT
read -r link <&${COPROC[0]}
ask() { curl -fsN -m 60 -H 'Origin: http://127.0.0.1:8700' -H "Authorization: Bearer $1" -X $2 127.0.0.1:8700/api/$3; }
ask "$(ask "${link#*token=}" POST session | tr -d '"')" GET stream | grep -m1 -o node3 || true`

// TestRemoteAccess uses one swarm from the laptop and from a CI runner, until its first machine dies.
func TestRemoteAccess(t *testing.T) {
	t.Parallel()
	skiptest.Program(t, "curl", "curl")
	s := newHosts(t, 4)
	laptop := s.Laptop
	laptop.Must(t, "meshswarm node add --release dist --role manager ssh://ada@node{1,2,3}")
	testRecipes(t, laptop, s.Servers[0], s.Servers[3])
	t.Run("contexts", func(t *testing.T) { testContexts(t, laptop, s.Servers[0]) })

	before := s.Servers[0].Logins()
	wantText(t, laptop.Must(t, watchDashboard), "node3")
	session, stop := startProxy(t, laptop)
	t.Run("proxy", func(t *testing.T) { testProxy(t, laptop) })
	wantSharedLogin(t, before, s.Servers[0])

	login := lab.Children(lab.Children(session)[0]) // nsenter has started the proxy, and that has started ssh
	if len(login) != 1 || syscall.Kill(login[0], syscall.SIGKILL) != nil {
		t.Fatalf("the proxy's processes: %v", login)
	}
	awaitPage(t, laptop, "after a break")
	wantText(t, stop(), "nobody:80: network shop_back has no such name", "web:1: ")
	lab.Eventually(t, time.Minute, "the end of all processes of logins", func() error {
		const find = "grep -ls 'dial-stdi[o]' /proc/*/cmdline || true"
		left := laptop.Must(t, find) + s.Servers[0].Must(t, find)
		if left != "" {
			return fmt.Errorf("left: %s", left)
		}
		return nil
	})

	s.Servers[0].SwitchOff()
	wantText(t, laptop.Must(t, "meshswarm version"), "reach the node at ssh://ada@node1", "using ssh://ada@node2")
	if out := laptop.Must(t, "meshswarm version"); strings.Contains(out, "node1") {
		t.Errorf("the next command still tries the dead machine:\n%s", out)
	}

	lab.ExpectProblem(t, health.CodeNodeDown, "node1")
	lab.ExpectProblem(t, health.CodeQuorumAtRisk)
}

// recipe returns the code blocks under a heading of the manual, and fails unless there are count of them.
func recipe(t *testing.T, page, heading string, count int) []string {
	t.Helper()
	blocks := lab.Documented(t, page)[heading]
	if len(blocks) != count {
		t.Fatalf("docs/%s.md has %d blocks under %q, want %d", page, len(blocks), heading, count)
	}
	return blocks
}

// testRecipes runs the manual's recipes for CI, on the laptop and on a runner. It leaves the stack shop.
func testRecipes(t *testing.T, laptop, node, runner *lab.Host) {
	install := recipe(t, "reference/ci", "Install meshswarm in the job", 1)
	withAccess := recipe(t, "guides/deploys", "Deploy from CI", 2)
	previews := recipe(t, "reference/ci", "Deploy a preview for each pull request", 3)
	withSSH := recipe(t, "reference/ci", "Deploy with an ssh key", 2)
	root, err := (&images.Builder{Dir: "bin/images"}).File(images.Web)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	if out, err := lab.Command("tar", nil, "-xf", root, "-C", runner.Home, "web"); err != nil {
		t.Fatal(err, out)
	}
	write(t, runner, "Dockerfile", "FROM scratch\nCOPY web /web\nCMD [\"/web\"]\n")
	write(t, runner, ".dockerignore", "*\n!web\n")
	write(t, runner, "compose.yaml", twoNetworks)
	laptop.Must(t, "tar -c dist -C dist install.sh | ssh node4 tar -x")
	runner.Must(t, "ssh-keygen -q -t ed25519 -N '' -f release; ssh-keygen -Y sign -f release -n meshswarm dist/SHA*")
	runner.Must(t, "RELEASE=dist\n"+install[0])
	runner.Must(t, "export PATH=$HOME/.local/bin:$PATH")
	job := func(script string, secrets ...string) (string, error) {
		for _, name := range secrets {
			value, _ := os.ReadFile(filepath.Join(laptop.Home, name))
			script = fmt.Sprintf("%s='%s'\n%s", name, value, script)
		}
		return runner.Run(script)
	}
	laptop.Must(t, withAccess[0]+withSSH[0])
	if out, err := job(withAccess[1], "SWARM_ACCESS"); err != nil {
		t.Fatal(err, out)
	}
	wantText(t, laptop.Must(t, "meshswarm access log | grep ' ci '"), "stack deploy", "shop")
	secrets := []string{"SWARM_KEY", "SWARM_KNOWN_HOSTS"}
	out, err := job(withSSH[1]+"ssh -n ada@node1 touch shell >/dev/null || true", secrets...)
	if err != nil {
		t.Fatal(err, out)
	}
	laptop.Must(t, "ssh node1 test ! -e shell")

	runner.Must(t, "mkdir preview; cp Dockerfile web preview")
	write(t, runner, "preview/compose.yaml", previewProject)
	preview := func(block int) string {
		out, err := job("cd preview; PR=7\n"+previews[block], "PREVIEW_ACCESS")
		if err != nil {
			t.Fatal(err, out)
		}
		return out
	}
	laptop.Must(t, "meshswarm swarm update --web-http-port 8000")
	if strings.Contains(laptop.Must(t, previews[0]), "can limit memory") {
		laptop.Must(t, "meshswarm access update --limit-memory 0 previews") // the account has no control groups here
	}
	preview(1)
	wantText(t, laptop.Must(t, "meshswarm web ls; meshswarm stack ps --format '{{.Name}} {{.Node}}' preview-7"),
		"pr-7.preview.example.org", "preview-7_web.1 node3")
	wantText(t, laptop.Must(t, "meshswarm service inspect preview-7_web"), `"meshswarm.volumes.backup": "false"`)
	wantText(t, preview(2), "Removing volume preview-7_data on node3")
	if left := laptop.Must(t, "meshswarm volume ls -q; meshswarm stack ls"); strings.Contains(left, "preview") {
		t.Errorf("left of the preview:\n%s", left)
	}
	wantText(t, preview(2), "Nothing found")
	t.Run("egress", func(t *testing.T) {
		testPreviewEgress(t, laptop, node, runner, func() (string, error) {
			return job("cd preview; PR=7\n"+previews[1], "PREVIEW_ACCESS")
		})
		preview(2)
	})
}

func testContexts(t *testing.T, laptop, server *lab.Host) {
	wantText(t, laptop.Must(t, "meshswarm context ls"), "node1 *", "ssh://ada@node1, ssh://ada@node2, ssh://ada@node3")
	for script, want := range map[string]string{
		"meshswarm node update --label-add a=b node2 2>&1 >/dev/null":          "",
		"meshswarm -c node1 node update --label-add a=c node2 2>&1 >/dev/null": "",
		"meshswarm node ls 2>&1 >/dev/null":                                    "",
		"grep -rs currentContext .docker || true":                              "",
	} {
		if got := laptop.Must(t, script); got != want {
			t.Errorf("%s: %q, want %q", script, got, want)
		}
	}
	// A Linux laptop must not stop a node of the current swarm by mistake.
	out, _ := laptop.Run("dist/meshswarm-linux-* leave --force")
	wantText(t, out, "no meshswarm node answers at unix://")
	// On a node, the laptop's contexts change nothing.
	laptop.Must(t, "tar -c .docker | ssh node1 tar -x")
	wantText(t, server.Must(t, ".local/bin/meshswarm version"), " at unix://")
	out, _ = server.Run(".local/bin/meshswarm context use node1")
	wantText(t, out, "this account has a node")
}

// startProxy starts the proxy. stop interrupts it, and returns its errors.
func startProxy(t *testing.T, laptop *lab.Host) (pid int, stop func() string) {
	cmd := laptop.Command(t.Context(), "exec meshswarm proxy shop_back")
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		t.Fatal("no proxy", err)
	}
	if line, _ := bufio.NewReader(out).ReadString('\n'); !strings.Contains(line, "127.0.0.1:1080") {
		t.Fatal(line, cmd.Wait(), said.String())
	}
	return cmd.Process.Pid, func() string {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGINT)
		_ = cmd.Wait() // nsenter ends by the signal
		return said.String()
	}
}

const viaHTTP, viaSOCKS = "curl -sS -x http://127.0.0.1:1080 ", "curl -sS -x socks5h://127.0.0.1:1080 "

func awaitPage(t *testing.T, laptop *lab.Host, when string) {
	t.Helper()
	lab.Eventually(t, time.Minute, "a page "+when, func() error {
		if out, err := laptop.Run(viaHTTP + "web:8080"); !strings.Contains(out, "hello from") {
			return fmt.Errorf("%w: %s", lab.ErrOr(err), out)
		}
		return nil
	})
}

func testProxy(t *testing.T, laptop *lab.Host) {
	// The other network's virtual IP, and that of this one.
	ids := laptop.Must(t, "meshswarm network inspect -f '{{.ID}} {{(index .IPAM.Config 0).Gateway}}' shop_back")
	id, gateway, _ := strings.Cut(strings.TrimSpace(ids), " ")
	var vip, otherVIP string
	for line := range strings.Lines(laptop.Must(t, `meshswarm service inspect shop_web \
		-f '{{range .Endpoint.VirtualIPs}}{{println .NetworkID .Addr}}{{end}}'`)) {
		if network, addr, ok := strings.Cut(line, " "); network == id {
			vip, _, _ = strings.Cut(addr, "/")
		} else if ok {
			otherVIP, _, _ = strings.Cut(addr, "/")
		}
	}
	for _, curl := range []string{viaHTTP, viaHTTP + "--proxytunnel ", viaSOCKS} {
		for _, host := range []string{"web", "WWW.", "tasks.shop_web", "web.shop_back", vip} {
			wantText(t, laptop.Must(t, curl+host+":8080"), "you are "+gateway)
		}
	}
	for _, addr := range []string{"nobody:80", "hidden:8080", otherVIP + ":8080", gateway + ":53", "node1:22",
		"192.0.2.1:22", "localhost:8080"} {
		wantText(t, laptop.Must(t, viaHTTP+addr), addr+": network shop_back has no such name or address")
	}
	wantText(t, laptop.Must(t, viaHTTP+"web:1"), "web:1: ", "refused")
	tasks := map[string]bool{}
	lab.Eventually(t, time.Minute, "answers of the tasks on all nodes", func() error {
		tasks[laptop.Must(t, viaSOCKS+"web:8080/name")] = true
		if len(tasks) < 3 {
			return fmt.Errorf("only %v", tasks)
		}
		return nil
	})
	laptop.Must(t, "meshswarm service update -q --env-add NEW=1 shop_web")
	lab.Eventually(t, time.Minute, "an answer of a new task", func() error {
		if name, err := laptop.Run(viaHTTP + "-f web:8080/name"); err != nil || tasks[name] {
			return fmt.Errorf("%w: %s", lab.ErrOr(err), name)
		}
		return nil
	})
	wantText(t, laptop.Must(t, "meshswarm access log"), "task proxy ", ":8080   shop_web.")
	out, _ := laptop.Run(`meshswarm access add eve --role viewer --exec; meshswarm -H eve.access proxy shop_back ||
		meshswarm proxy ingress`)
	wantText(t, out, "eve is a viewer, and this is for admins", "services have no names in network ingress")
}
