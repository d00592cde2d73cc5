package laptop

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

// newHosts returns n servers, and a laptop whose meshswarm has no node, like that of a Mac.
func newHosts(t testing.TB, n int) *lab.Hosts {
	t.Helper()
	s := lab.NewHosts(t, n)
	binary, err := os.ReadFile(lab.LaptopBinary(t))
	if err != nil {
		t.Fatal(err)
	}
	s.Laptop.Must(t, `mkdir bin; export PATH=$HOME/bin:$PATH`)
	write(t, s.Laptop, "bin/meshswarm", string(binary))
	return s
}

// write writes an executable file into a home directory.
func write(t testing.TB, h *lab.Host, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(h.Home, name), []byte(content), 0o755); err != nil {
		t.Fatal(err)
	}
}

// hideBehind moves a host into a private network behind a router, whose port 2222 leads to the host's sshd.
func hideBehind(t *testing.T, s *lab.Hosts, h, router *lab.Host) (url string) {
	t.Helper()
	skiptest.Program(t, "nft", "nftables")
	h.Root(t, "ip addr flush eth0; ip addr add 10.0.3.2/24 dev eth0; ip route add default via 10.0.3.1")
	router.Root(t, `ip addr add 10.0.3.1/24 dev eth0
		cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 0 | tee conf/*/send_redirects
		nft 'table ip nat {
			chain before { type nat hook prerouting priority -100; tcp dport 2222 dnat to 10.0.3.2:22; }
			chain after { type nat hook postrouting priority 100; ip saddr 10.0.3.2 masquerade; }
		}'`)
	s.Laptop.Must(t, fmt.Sprintf(`sed -i 's/^%s,[^ ]*/[%s]:2222/' .ssh/known_hosts`, h.Name, router.Addr))
	return "ssh://ada@" + router.Addr + ":2222"
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%q is missing in:\n%s", part, got)
		}
	}
}

func wantLogins(t *testing.T, want int, hosts ...*lab.Host) {
	t.Helper()
	for _, h := range hosts {
		if got := h.Logins(); got != want {
			t.Errorf("%s has had %d logins, want %d", h.Name, got, want)
		}
	}
}

// wantSharedLogin checks that the commands since an earlier count of logins have shared one. It may be an older one.
func wantSharedLogin(t *testing.T, before int, h *lab.Host) {
	t.Helper()
	if got := h.Logins() - before; got > 1 {
		t.Errorf("%s has had %d further logins, want at most one", h.Name, got)
	}
}

// wantNodes waits until the current swarm has exactly these nodes.
func wantNodes(t *testing.T, laptop *lab.Host, want ...string) {
	t.Helper()
	lab.Eventually(t, time.Minute, "the nodes", func() error {
		got, err := laptop.Run("meshswarm node ls --format '{{.Hostname}} {{.Status}}'")
		if err != nil || got != strings.Join(want, " Ready\n")+" Ready\n" {
			return fmt.Errorf("%w: %s", lab.ErrOr(err), got)
		}
		return nil
	})
}

const shop = `services:
  web:
    build: .
    image: shop:1
    environment: {REDIS: ""}
    x-web: shop.test:8080
    deploy: {mode: global}
`

// TestFromLaptop goes from three empty accounts to an HTTPS site. Each has another login shell, which also prints.
func TestFromLaptop(t *testing.T) {
	t.Parallel()
	s := newHosts(t, 4)
	laptop, servers := s.Laptop, s.Servers[:3]
	skiptest.Program(t, "sudo", "sudo")
	skiptest.Program(t, "curl", "curl")
	for i, shell := range []struct{ name, file string }{
		{"bash", ".bashrc"}, {"tcsh", ".tcshrc"}, {"fish", ".config/fish/config.fish"},
	} {
		skiptest.Program(t, shell.name, shell.name)
		servers[i].Root(t, `sed -i '/^ada/s,/bin/sh,/usr/bin/`+shell.name+`,' /etc/passwd
			echo 'ada ALL=NOPASSWD: ALL' >/etc/sudoers`)
		servers[i].Must(t, `mkdir -p .config/fish; echo "seq 2000; printf welcome; sh -c 'echo mail >&2'" >`+shell.file)
	}
	add := "meshswarm node add --sudo --release dist " + servers[0].URL() + " " + servers[1].URL() + " " +
		hideBehind(t, s, servers[2], s.Servers[3]) + " -- --label place=lab"
	// Both record what other accounts could read.
	write(t, laptop, "bin/ssh", "#!/bin/sh\necho \"$*\" >>/tmp/seen; exec /usr/bin/ssh \"$@\"\n")
	servers[1].Root(t, shim("crontab", `cat /proc/*/cmdline >>/tmp/seen 2>&-; exec /usr/bin/crontab "$@"`))

	out := laptop.Must(t, add)
	t.Log(out)
	wantText(t, out, "The current swarm is now node1", "has created the swarm as manager node1 at 192.0.2.1",
		"has joined as worker node2 at 192.0.2.2", "has joined as worker node3", "running: echo net.ipv4.ip_unpriv")
	wantLogins(t, 1, servers...)
	seen := laptop.Must(t, "cat /tmp/seen") + servers[1].Must(t, "cat /tmp/seen")
	wantText(t, seen, "-- node2", "enroll", "--no-swarm")
	if strings.Contains(seen, "SWMTKN") {
		t.Errorf("a token is among the arguments: %q", seen)
	}
	again := laptop.Must(t, strings.Replace(add, "--sudo", "--sudo --role manager", 1))
	wantLogins(t, 2, servers...)
	wantText(t, again, "node2: note: it keeps its role")
	if strings.Count(again, "was already") != 3 || strings.Contains(again, "sending") {
		t.Errorf("the same command again:\n%s", again)
	}
	for _, h := range servers {
		// The end of the last session removes the runtime directory.
		wantText(t, h.Must(t, "rm -rf $XDG_RUNTIME_DIR/*; ls -A .local/bin; .local/bin/meshswarm version; crontab -l"),
			"\nnode ", "@reboot '/home/ada/.local/bin/meshswarm' 'up'")
		if left := h.Must(t, "ls -A .local/bin"); left != "meshswarm\n" {
			t.Errorf("%s has these binaries: %s", h.Name, left)
		}
	}
	wantText(t, laptop.Must(t, "meshswarm node inspect -f '{{.Description.Engine.Labels.place}}' node3"), "lab")
	// The node behind the NAT has opened its low ports, unlike the laptop.
	checked, _ := laptop.Run("meshswarm doctor node3 | tr -s ' '")
	wantText(t, checked, "node3 ok published ports all\n", "node3 ok node worker ")

	root, err := (&images.Builder{Dir: "bin/images"}).File(images.Web)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	laptop.Must(t, "mkdir shop")
	if out, err := lab.Command("tar", nil, "-xf", root, "-C", filepath.Join(laptop.Home, "shop"), "web"); err != nil {
		t.Fatal(err, out)
	}
	write(t, laptop, "shop/Dockerfile", "FROM scratch\nCOPY web /web\nCMD [\"/web\"]\n")
	write(t, laptop, "shop/compose.yaml", shop)
	before := servers[0].Logins()
	laptop.Must(t, "cd shop; meshswarm deploy --build --wait shop")
	wantSharedLogin(t, before, servers[0])
	laptop.Must(t, "meshswarm web ca >ca.pem")
	// The site answers at a worker, and from the task behind the NAT, too.
	tasks := map[string]bool{}
	lab.Eventually(t, time.Minute, "answers of three tasks", func() error {
		name, err := laptop.Run("curl -fsS --cacert ca.pem --resolve shop.test:443:192.0.2.2 " +
			"https://shop.test/name")
		if err != nil {
			return fmt.Errorf("%w: %s", err, name)
		}
		tasks[name] = true
		if len(tasks) < 3 {
			return fmt.Errorf("only %v", tasks)
		}
		return nil
	})

	// Other flags restart a node and not its tasks, and those with which it cannot start change nothing.
	const containers = "meshswarm node ps -q --filter desired-state=running node2"
	was, change := laptop.Must(t, containers), "meshswarm node add "+servers[1].URL()+" -- "
	refusal(t, laptop, change+"--api-addr 0.0.0.0:2376 --api-certs /none", "it runs with its old flags")
	wantText(t, laptop.Must(t, change+"--label place=rack"), "has restarted with other flags")
	awaitText(t, laptop, "meshswarm node inspect -f '{{.Description.Engine.Labels.place}}' node2", "rack")
	if now := laptop.Must(t, containers); now != was {
		t.Errorf("the node had the tasks %s and has %s", was, now)
	}

	refusal(t, laptop, "meshswarm node rm "+servers[0].URL(), "it is the only manager")
	laptop.Must(t, "meshswarm node rm "+servers[1].URL())
	wantNodes(t, laptop, "node1", "node3")
	servers[1].Must(t, "[ ! -e .local/share/meshswarm ] && ! grep -sx web /proc/*/comm")
}

// TestEmptiedMachine adds a machine again whose swarm the laptop still has.
func TestEmptiedMachine(t *testing.T) {
	skiptest.NotInCI(t)
	t.Parallel()
	s := newHosts(t, 1)
	h := s.Servers[0]
	s.Laptop.Must(t, "meshswarm node add --release dist "+h.URL())
	h.Must(t, ".local/bin/meshswarm uninstall --force --volumes; ! ls .local/bin/*")
	refusal(t, s.Laptop, "meshswarm node add --release dist "+h.URL(), "run `meshswarm context use default` first")

	lab.ExpectNoSwarm(t)
}

// BenchmarkNodeAdd measures the time from an empty account to a node that is Ready. The first one gets the release's
// binary and creates the swarm, the others get the manager's.
func BenchmarkNodeAdd(b *testing.B) {
	s := newHosts(b, 2)
	add := func(args string) float64 {
		began := time.Now()
		s.Laptop.Must(b, "meshswarm node add "+args)
		return time.Since(began).Seconds()
	}
	first, slowest := add("--release dist "+s.Servers[0].URL()), 0.0
	for b.Loop() {
		slowest = max(slowest, add(s.Servers[1].URL()))
		b.StopTimer()
		s.Servers[1].Must(b, ".local/bin/meshswarm uninstall --force --volumes")
		b.StartTimer()
	}
	b.ReportMetric(first, "s/first")
	b.ReportMetric(slowest, "s/slowest")
	if max(first, slowest) > 15 {
		b.Errorf("a machine has taken %.1f s, and may take 15", max(first, slowest))
	}
}
