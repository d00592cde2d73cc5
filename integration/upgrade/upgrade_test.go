package upgrade

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/state"
)

var wholeUpgrade = flag.Bool("whole-upgrade", false, "TestUpgrade: every change at every step, and steps back")

// upgrade is a swarm whose nodes are restarted with other versions of the program, one after another.
type upgrade struct {
	*lab.Lab
	from     releasedtest.Release
	released string // its program
	managers []int
	api      map[int]*client.Client
	steps    int
}

// TestUpgrade upgrades a swarm from the last release to this program, node by node, while it is changed through old and
// new managers, with old and new leaders. Nothing is lost or restarted. Afterwards a release of a lower level refuses
// to start, and one of the same level still takes part.
//
//test:tags only-root
func TestUpgrade(t *testing.T) {
	from := releasedtest.Last()
	u := &upgrade{from: from, released: releases.Last(t), managers: []int{1, 2, 3}, api: map[int]*client.Client{}}
	engine := lab.EngineHost(t)
	t.Cleanup(func() { // after the end of the lab
		out, err := lab.Command("docker", []string{"DOCKER_HOST=" + engine}, "volume", "rm", "upgrade-kept")
		if err != nil {
			t.Errorf("remove the volume: %v\n%s", err, out)
		}
	})
	u.Lab = lab.NewOf(t, u.released, engine, 4, 3)
	for _, i := range u.managers {
		u.api[i] = lab.Connect(t, u.Socket(i))
	}
	// As docs/reference/swarm.md says for slow machines: otherwise tasks would move if a node takes long to restart.
	u.On(t, 1, "swarm", "update", "--dispatcher-heartbeat", "10s")
	u.On(t, 1, "network", "create", "--attachable", "--label", "kept=yes", "shop")
	u.await(t, 1, "service", "create", "--name", "kept", "--mode", "global", "--network", "shop",
		"--publish", "8200:8080", "--env", "KEPT=yes",
		"--mount", "type=volume,source=upgrade-kept,target=/data", "--stop-grace-period", "5s",
		"--update-monitor", "1ms", images.Probe)
	u.await(t, 1, "service", "create", "--name", "web", "--replicas", "2", "--network", "shop",
		"--update-monitor", "1ms", "--env", "STEP=0", images.Probe)
	containers := func() string {
		return u.OnEngine(t, "ps", "--no-trunc", "--format", "{{.ID}} {{.Names}}",
			"--filter", u.SwarmFilter(t), "--filter", "label=com.docker.swarm.service.name=kept")
	}
	kept, spec := containers(), u.On(t, 1, "service", "inspect", "--format", "{{json .Spec}}", "kept")
	if strings.Count(kept, "\n") < 4 {
		t.Fatalf("want four tasks, not:\n%s", kept)
	}

	deployAgain := u.deployFormer(t)
	u.restart(t, 2, u.Binary)
	u.change(t, 1) // old, under an old leader
	u.change(t, 2) // new, under an old leader
	deployAgain()
	u.On(t, 2, "service", "update", "--detach", "--publish-add", "0.0.0.0:8201:8080", "web")
	u.behind(t, 2, "node1", "node3", "node4")
	u.restart(t, 4, u.Binary)
	u.change(t, 2)
	if *wholeUpgrade {
		u.restart(t, 2, u.released)
		u.change(t, 2)
		u.restart(t, 2, u.Binary)
		u.change(t, 2)
	}
	u.restart(t, 1, u.Binary)
	for u.leader(t) == 3 {
		u.restart(t, 3, u.released)
	}
	u.change(t, 3) // old, under a new leader
	u.change(t, 1) // new, under a new leader
	u.behind(t, 1, "node3")
	if *wholeUpgrade {
		u.restart(t, u.leader(t), u.released)
		u.change(t, 1)
		u.change(t, 2)
		u.change(t, 3)
		u.restart(t, 1, u.Binary)
		u.restart(t, 2, u.Binary)
	}
	u.restart(t, 3, u.Binary)
	for i := 1; i <= 4; i++ {
		u.knowsLevel(t, i)
	}
	u.change(t, 3)

	deployAgain()
	if now := containers(); now != kept {
		t.Errorf("tasks were replaced:\n%s\nbefore:\n%s", now, kept)
	}
	if now := u.On(t, 3, "service", "inspect", "--format", "{{json .Spec}}", "kept"); now != spec {
		t.Errorf("the spec has changed: %s", cmp.Diff(spec, now))
	}
	for i := 1; i <= 4; i++ {
		lab.AnswerOf(t, fmt.Sprintf("http://%s:8200/", lab.Addr(i)))
	}

	if from.Level == state.Level {
		u.restart(t, 3, u.released)
		u.change(t, 3)
		return
	}
	// From now on, the released version refuses to start, and the attempt does no harm.
	u.stop(t, 3)
	out, err := lab.Command(u.released, nil, "lab", "start", "--dir", u.Dir, "node3")
	if err == nil || !strings.Contains(out, "install the version that the other nodes run") {
		t.Errorf("the released program starts with newer data: %v\n%s", err, out)
	}
	u.restart(t, 3, u.Binary)
	u.change(t, 3)
}

func (u *upgrade) stop(t *testing.T, i int) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(u.Dir, "lab.json"))
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Nodes []struct{ Process struct{ PID int } }
	}
	if err := json.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	pid := file.Nodes[i-1].Process.PID
	u.Disturb()
	// A program that has refused to start may be gone already.
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
		t.Fatal(err)
	}
	lab.Eventually(t, time.Minute, fmt.Sprintf("the end of node%d", i), func() error {
		if syscall.Kill(pid, 0) == nil && !lab.Zombie(pid) {
			return fmt.Errorf("process %d still exists", pid)
		}
		return nil
	})
}

// restart ends node i, and starts it with another program, as a service manager would.
func (u *upgrade) restart(t *testing.T, i int, program string) {
	t.Helper()
	u.stop(t, i)
	if out, err := lab.Command(program, nil, "lab", "start", "--dir", u.Dir, fmt.Sprintf("node%d", i)); err != nil {
		t.Fatalf("start node%d: %v\n%s", i, err, out)
	}
	u.NodesAre(t, 1, "node1 Ready Reachable", "node2 Ready Reachable", "node3 Ready Reachable", "node4 Ready ")
}

func (u *upgrade) leader(t *testing.T) (leader int) {
	t.Helper()
	lab.Eventually(t, time.Minute, "a leader", func() error {
		out, err := u.Run("-H", u.Socket(1), "node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
		for _, i := range u.managers {
			if strings.Contains(out, fmt.Sprintf("node%d Leader", i)) {
				leader = i
				return nil
			}
		}
		return fmt.Errorf("%s %w", out, lab.ErrOr(err))
	})
	return leader
}

// behind checks which nodes are reported as not upgraded yet.
func (u *upgrade) behind(t *testing.T, i int, nodes ...string) {
	t.Helper()
	shown := u.from.Version
	if u.from.Level < state.Level {
		shown += " (older)"
	}

	lab.Eventually(t, time.Minute, "the nodes that are not upgraded", func() error {
		out, err := u.Run("-H", u.Socket(i), "node", "ls", "--format", "{{.Hostname}} {{.Version}}")
		if err != nil {
			return fmt.Errorf("%s: %w", out, err)
		}
		for _, n := range nodes {
			if !strings.Contains(out, n+" "+shown+"\n") {
				return fmt.Errorf("%s is not listed:\n%s", n, out)
			}
		}
		if strings.Count(out, " "+shown+"\n") != len(nodes) {
			return fmt.Errorf("other nodes than %v are listed:\n%s", nodes, out)
		}
		return nil
	})
	out, _ := u.Run("-H", u.Socket(i), "doctor")
	want := " on " + strings.Join(nodes, ", ") + ": until it is upgraded"
	if u.from.Level == state.Level {
		want = "several, which work together"
	}
	if !strings.Contains(out, want) {
		t.Errorf("the doctor does not say %q:\n%s", want, out)
	}
}

// knowsLevel waits until node i's data would make an older program refuse to start.
func (u *upgrade) knowsLevel(t *testing.T, i int) {
	t.Helper()
	lab.Eventually(t, time.Minute, fmt.Sprintf("the level in the data of node%d", i), func() error {
		text, err := os.ReadFile(filepath.Join(u.Dir, fmt.Sprintf("node%d", i), "data", "node.json"))
		if err != nil {
			return err
		}
		var m struct{ Level int }
		if err := json.Unmarshal(text, &m); err != nil || m.Level < state.Level {
			return fmt.Errorf("level %d, %w", m.Level, lab.ErrOr(err))
		}
		return nil
	})
}

// await runs a command that waits for a service through node i. If the managers are too old for that, the command
// says so, and the last release's command takes its place.
func (u *upgrade) await(t *testing.T, i int, args ...string) {
	t.Helper()

	args = append([]string{"-H", u.Socket(i)}, args...)
	out, err := u.Run(args...)
	if err != nil && strings.Contains(out, "`meshswarm upgrade`, or add --detach. Nothing was changed") {
		out, err = lab.Command(u.released, nil, args...)
	}
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// change creates, changes and removes objects through node i. Then all managers must show the same objects.
func (u *upgrade) change(t *testing.T, i int) {
	t.Helper()
	u.steps++
	step := func(name string) string { return fmt.Sprintf("%s%d", name, u.steps) }
	u.await(t, i, "service", "update", "--env-add", step("STEP="), "web")
	u.On(t, i, "service", "create", "--detach", "--name", step("job"), "--mode", "replicated-job", "--replicas", "1",
		images.Probe, "/probe", "fail", "0")
	u.On(t, i, "node", "update", "--label-add", step("step="), fmt.Sprintf("node%d", 1+u.steps%4))
	u.pipe(t, i, step("secret"), "secret", "create", step("s"), "-")
	if u.steps > 1 {
		last := fmt.Sprint(u.steps - 1)
		u.On(t, i, "service", "update", "--detach", "--secret-add", "s"+last, "--label-add", "through="+fmt.Sprint(i),
			"job"+last)
	}
	if u.steps > 2 {
		before := fmt.Sprint(u.steps - 2)
		u.On(t, i, "service", "rm", "job"+before)
	}
	if *wholeUpgrade {
		u.On(t, i, "network", "create", "--ipv6", step("net"))
		u.pipe(t, i, step("config"), "config", "create", step("c"), "-")
		u.await(t, i, "service", "create", "--name", step("all"), "--network", step("net"), "--config", step("c"),
			"--update-monitor", "1ms", images.Probe)
		u.await(t, i, "service", "scale", step("all=")[:len("all")]+fmt.Sprint(u.steps)+"=3")
		u.await(t, i, "service", "rollback", step("all"))
		u.On(t, i, "swarm", "update", "--task-history-limit", fmt.Sprint(u.steps))
	}
	lab.Eventually(t, time.Minute, fmt.Sprintf("step %d in the tasks of web", u.steps), func() error {
		tasks := u.OnEngine(t, "ps", "--format", "{{.ID}}", "--filter", u.SwarmFilter(t),
			"--filter", "label=com.docker.swarm.service.name=web")
		envs := u.OnEngine(t, append([]string{"inspect", "--format", "{{json .Config.Env}}"},
			strings.Fields(tasks)...)...)
		if strings.Count(envs, step(`"STEP=`)+`"`) != 2 {
			return fmt.Errorf("they have %s", envs)
		}
		return nil
	})
	u.awaitSameObjects(t)
}

// pipe runs a command with node i and this standard input.
func (u *upgrade) pipe(t *testing.T, i int, text string, args ...string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "input")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	args[len(args)-1] = path
	u.On(t, i, args...)
}

// awaitSameObjects waits until all managers show the same objects, field by field.
func (u *upgrade) awaitSameObjects(t *testing.T) {
	t.Helper()
	lab.Eventually(t, time.Minute, "the same objects on all managers", func() error {
		want, err := u.objects(t, u.managers[0])
		if err != nil {
			return err
		}
		for _, i := range u.managers[1:] {
			got, err := u.objects(t, i)
			if err != nil {
				return err
			}
			if d := cmp.Diff(want, got); d != "" {
				return fmt.Errorf("node%d and node%d differ: %s", u.managers[0], i, d)
			}
		}
		return nil
	})
}

// objects returns all objects that node i shows, by ID.
func (u *upgrade) objects(t *testing.T, i int) (map[string]any, error) {
	api, all := u.api[i], map[string]any{}
	services, err := api.ServiceList(t.Context(), swarm.ServiceListOptions{Status: false})
	if err != nil {
		return nil, err
	}
	for _, s := range services {
		all[s.ID] = s
	}
	networks, err := api.NetworkList(t.Context(), network.ListOptions{})
	if err != nil {
		return nil, err
	}
	for _, n := range networks {
		all[n.ID] = n
	}
	secrets, err := api.SecretList(t.Context(), swarm.SecretListOptions{})
	if err != nil {
		return nil, err
	}
	for _, s := range secrets {
		all[s.ID] = s
	}
	configs, err := api.ConfigList(t.Context(), swarm.ConfigListOptions{})
	if err != nil {
		return nil, err
	}
	for _, c := range configs {
		all[c.ID] = c
	}
	nodes, err := api.NodeList(t.Context(), swarm.NodeListOptions{})
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		all[n.ID] = n
	}
	all["swarm"], err = api.SwarmInspect(t.Context())
	return all, err
}
