package core

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/load"
)

// The published port and the number of replicas of the service web in testdata/compose.yaml.
const port, replicas = 18080, 3

// shop is a swarm with the stack of testdata/compose.yaml.
type shop struct {
	*lab.Lab
	password string
}

// TestCore runs its steps in order, and ends at the first that fails.
//
//test:tags alone
func TestCore(t *testing.T) {
	s := shop{lab.NewOf(t, lab.Binary(t), "", 3, 3), rand.Text()}
	s.UseWebPorts(t)
	for _, name := range []string{images.Web, images.Counter, images.Probe} {
		lab.ImportImage(t, s.Socket(1), name)
	}
	s.deploy(t, "1")
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"stack with a secret", s.secret},
		{"DNS and VIP", s.names},
		{"published port", s.publishedPort},
		{"HTTPS site", s.site},
		{"update under load", s.update},
		{"volume move", s.moveVolume},
		{"killed task", s.killTask},
		{"killed node", func(t *testing.T) { s.killNode(t, next(s.Leader(t, 1))) }},
		{"killed leader", func(t *testing.T) { s.killNode(t, s.Leader(t, 1)) }},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

func (s shop) secret(t *testing.T) {
	if got := s.probe(t, "cat", "/run/secrets/password"); got != s.password {
		t.Errorf("the task's secret is %q, want %q", got, s.password)
	}
	if out := s.On(t, 1, "service", "inspect", "shop_client"); strings.Contains(out, s.password) {
		t.Errorf("the service's spec shows the secret:\n%s", out)
	}
}

func (s shop) names(t *testing.T) {
	vips := s.On(t, 1, "service", "inspect", "--format", "{{range .Endpoint.VirtualIPs}} {{.Addr}}{{end}}", "shop_web")
	lab.Eventually(t, time.Minute, "the names of web", func() error {
		vip := strings.TrimPrefix(s.probe(t, "lookup", "web"), "NOERROR ")
		tasks := strings.Fields(s.probe(t, "lookup", "tasks.web"))[1:]
		if !strings.Contains(vips, " "+vip+"/") || len(tasks) != replicas || slices.Contains(tasks, vip) {
			return fmt.Errorf("web is %s, with the VIPs%s; tasks.web is %v", vip, vips, tasks)
		}
		return nil
	})
	allAnswer(t, "the VIP", func() (string, error) { return s.probe(t, "get", "http://web:8080/name"), nil })
}

func (s shop) publishedPort(t *testing.T) {
	for node := 1; node <= s.Nodes; node++ {
		allAnswer(t, url(node, ""), func() (string, error) { return lab.Fetch(url(node, "/name"), time.Minute) })
	}
	first := visit(t, 1)
	for i := 1; i <= 300; i++ {
		x := lab.Request(next(i), port, "/")
		if x.Err != nil || number(x.FullText) != first+i {
			t.Fatalf("node%d answers %q, %v; want visit %d", x.Node, x.FullText, x.Err, first+i)
		}
	}
}

func (s shop) site(t *testing.T) {
	_, secure := s.SiteCA(t)
	for node := 1; node <= s.Nodes; node++ {
		transport := lab.SiteTransport(node, secure, true)
		defer transport.CloseIdleConnections()
		allAnswer(t, "the site at "+name(node), func() (string, error) {
			return lab.FetchWith(transport, "https://shop.test:"+lab.HTTPSPort+"/name", time.Minute)
		})
	}
}

// update deploys a new version while clients use the site, the published port and the VIP. No request may fail.
func (s shop) update(t *testing.T) {
	const rate = 60 // for each of the three
	before := s.tasks(t, 1, "shop_web")
	stopSite := s.LoadSite(t, rate, "shop.test", "/")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var reports [3]load.Report
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	clients.Go(func() {
		urls := []string{url(1, "/"), url(2, "/"), url(3, "/")}
		reports[0] = load.Run(ctx, load.Config{URLs: urls, Rate: rate, Workers: 64, Once: true})
	})
	clients.Go(func() {
		reports[1] = lab.Generate(ctx, t, []string{s.Binary, "-H", s.Socket(1), "exec", "-i", "shop_client",
			"/probe", "load", strconv.Itoa(rate), "64", "new", "http://web:8080/"})
	})
	s.deploy(t, "2")
	stop()
	reports[2] = stopSite()
	clients.Wait()
	for i, way := range []string{"the published port", "the VIP", "the site"} {
		if r := reports[i]; r.Failed > 0 || r.Sent < rate {
			t.Errorf("through %s: %v\n%s", way, r, strings.Join(r.Errors, "\n"))
		}
	}
	s.awaitWeb(t, 1, func(task, _ string) bool { return before[task] != "" })
}

// moveVolume moves the counter's volume while visits are counted. A lost write would repeat a number.
func (s shop) moveVolume(t *testing.T) {
	holder := func() []string { return slices.Collect(maps.Values(s.tasks(t, 1, "shop_redis"))) }
	target := "node1"
	if slices.Contains(holder(), target) {
		target = "node2"
	}
	first, stop := visit(t, 1), lab.StartLoad(t, port, "/", 1)
	s.On(t, 1, "volume", "move", "shop_visits", "--to", target)
	visit(t, 1)
	during, last, seen := stop(), visit(t, 1), map[int]bool{}
	for _, x := range during {
		if n := number(x.FullText); x.Err == nil { // the counter is away for a moment
			if seen[n] || n <= first || n >= last {
				t.Fatalf("visit %d is repeated, or not between %d and %d", n, first, last)
			}
			seen[n] = true
		}
	}
	if len(seen) == 0 {
		t.Error("no visit was counted during the move")
	}
	// The command waits for the volume, and not for the status of the new task.
	lab.Eventually(t, time.Minute, "the counter on "+target, func() error {
		if got := holder(); !slices.Equal(got, []string{target}) {
			return fmt.Errorf("it runs on %v", got)
		}
		return nil
	})
}

func (s shop) killTask(t *testing.T) {
	victim := slices.Sorted(maps.Keys(s.awaitWeb(t, 1, nil)))[0]
	stop := lab.StartLoad(t, port, "/name", 1, 2, 3)
	t.Log(s.Run("-H", s.Socket(1), "exec", victim, "/web", "crash")) // the container may take the command with it
	lab.ExpectProblem(t, health.CodeTaskFailed, "shop_web")
	s.PsShows(t, "shop_web", "Failed")
	dead := time.Now()
	s.awaitWeb(t, 1, func(task, _ string) bool { return task == victim })
	lab.CheckFailures(t, stop(), dead)
}

// killNode kills a node with a replica. The others keep serving, replace the replica, and take the node back.
func (s shop) killNode(t *testing.T, victim int) {
	other, first := next(victim), visit(t, 1)
	if tasks := s.awaitWeb(t, 1, nil); !slices.Contains(slices.Collect(maps.Values(tasks)), name(victim)) {
		s.On(t, 1, "service", "update", "--force", "shop_web") // it spreads the replicas again
	}
	stop := lab.StartLoad(t, port, "/name", other, next(other))
	s.Control(t, "kill", name(victim))
	dead := time.Now()
	s.NodesAre(t, other, name(victim)+" Down Unreachable")
	s.awaitWeb(t, other, func(_, node string) bool { return node == name(victim) })
	s.On(t, other, "node", "update", "--label-add", "outlived="+name(victim), name(other))

	s.Control(t, "start", name(victim))
	s.NodesAre(t, victim, "node1 Ready Reachable", "node2 Ready Reachable", "node3 Ready Reachable")
	lab.CheckFailures(t, stop(), dead)
	label := s.On(t, victim, "node", "inspect", "--format", "{{.Spec.Labels.outlived}}", name(other))
	if strings.TrimSpace(label) != name(victim) {
		t.Errorf("the node that was away shows the label %q", label)
	}
	if last := visit(t, victim); last <= first {
		t.Errorf("visit %d follows visit %d: the counter has lost its data", last, first)
	}
}

func (s shop) deploy(t *testing.T, version string) {
	t.Helper()
	out, err := lab.Command(s.Binary, []string{"SHOP_VERSION=" + version, "SHOP_PASSWORD=" + s.password},
		"-H", s.Socket(1), "deploy", "--wait", "-c", "integration/core/testdata/compose.yaml", "shop")
	if err != nil {
		t.Fatalf("deploy: %v\n%s", err, out)
	}
}

// probe runs a command of integration/internal/probe in the task of the service client.
func (s shop) probe(t *testing.T, args ...string) string {
	t.Helper()
	return strings.TrimSpace(s.On(t, 1, append([]string{"exec", "shop_client", "/probe"}, args...)...))
}

// tasks returns the nodes of a service's running tasks, by the tasks' IDs.
func (s shop) tasks(t *testing.T, asked int, service string) map[string]string {
	t.Helper()
	nodes := map[string]string{}
	for line := range strings.Lines(s.On(t, asked, "service", "ps", service, "--filter", "desired-state=running",
		"--no-trunc", "--format", "{{.ID}} {{.Node}} {{.CurrentState}}")) {
		if f := strings.Fields(line); len(f) > 2 && f[2] == "Running" {
			nodes[f[0]] = f[1]
		}
	}
	return nodes
}

// awaitWeb waits until all replicas of web run, and none of them is one that has to go.
func (s shop) awaitWeb(t *testing.T, asked int, hasToGo func(task, node string) bool) (tasks map[string]string) {
	t.Helper()
	lab.Eventually(t, time.Minute, "the replicas of web", func() error {
		tasks = s.tasks(t, asked, "shop_web")
		if hasToGo != nil {
			maps.DeleteFunc(tasks, hasToGo)
		}
		if len(tasks) != replicas {
			return fmt.Errorf("they are %v", tasks)
		}
		return nil
	})
	return tasks
}

// allAnswer asks for a replica's name until each replica has answered.
func allAnswer(t *testing.T, way string, ask func() (string, error)) {
	t.Helper()
	seen := map[string]bool{}
	lab.Eventually(t, time.Minute, "all replicas answer through "+way, func() error {
		name, err := ask()
		if err != nil {
			return err
		}
		seen[name] = true
		if len(seen) < replicas {
			return fmt.Errorf("only %v", seen)
		}
		return nil
	})
}

// visit waits until a node counts a visit, and returns its number.
func visit(t *testing.T, node int) int {
	t.Helper()
	return number(lab.AnswerOf(t, url(node, "/")))
}

// number returns the number of the visit in a page, or 0.
func number(page string) int {
	_, after, _ := strings.Cut(page, ", visit ")
	n, _ := strconv.Atoi(strings.TrimSpace(after))
	return n
}

func next(node int) int    { return node%3 + 1 }
func name(node int) string { return fmt.Sprint("node", node) }

func url(node int, path string) string {
	return fmt.Sprintf("http://%s:%d%s", lab.Addr(node), port, path)
}
