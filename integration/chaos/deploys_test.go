package chaos

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/load"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

var operations = flag.Int("operations", 6, "random operations of TestDeployModel, and rounds of TestDeployOracle")

// modelFile has a start-first site, a worker, and a hook that notes its beginning and its end on the fourth node.
const modelFile = `
x-app: &app
  image: %[1]s
  command: busybox sleep 50000
  stop_signal: SIGKILL
  environment: {VERSION: "%[3]d"}
  deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==node4]}}
services:
  web:
    image: %[2]s
    healthcheck: {disable: true}
    stop_grace_period: 3s
    environment: {VERSION: "%[3]d", REDIS: "", BROKEN: %[4]q}
    x-web: model.test:8080
    deploy:
      labels: {meshswarm.update.timeout: 6s}
      update_config: {monitor: 100ms}
      placement: {constraints: [node.hostname==node4]}
  migrator:
    <<: *app
    volumes: [data:/data]
    pre_start:
      - command: [sh, -c, "echo begin %[3]d >>/data/log; busybox sleep 1; echo end %[3]d >>/data/log; exit %[5]d"]
  worker: *app
volumes: {data: }
`

// model is a stack on three managers, which may be killed, and a worker, which has the tasks and the clients.
type model struct {
	*lab.Lab
	t        *testing.T
	random   *rand.Rand
	commands sync.WaitGroup
	version  int

	mu sync.Mutex
	// ended has the commands of this round that have ended by themselves.
	ended []ending
}

// ending is how a command has ended. Its version is 0 for a rollback.
type ending struct {
	version   int
	succeeded bool
	output    string
}

// TestDeployModel mixes deploys and faults in rounds of three operations, and checks the stack at rest after each.
func TestDeployModel(t *testing.T) {
	skiptest.NotInCI(t)
	for _, code := range []health.Code{health.CodeDeployFailed, health.CodeUpdate, health.CodeTaskFailed} {
		lab.ExpectProblem(t, code) // some of its versions are meant to fail
	}
	m := &model{Lab: lab.NewOn(t, "", 4, 3), t: t, random: rand.New(rand.NewPCG(*seed, 0))}
	defer m.commands.Wait()
	m.LoadArchive(t, lab.EngineHost(t), images.Web, images.Postgres)
	m.UseWebPorts(t)
	m.deploy("good", time.Hour)
	m.checkCommands(m.checkAtRest())
	_, secure := m.SiteCA(t)
	reports := map[bool]load.Report{}
	for done := 0; done < *operations; {
		m.LoadSite(t, 0, "model.test", "/name")() // it waits until the site answers at every node
		ctx, stop := context.WithCancel(t.Context())
		report := make(chan load.Report, 1)
		go func() {
			report <- load.Run(ctx, load.Config{Rate: 20, Workers: 64, KeepAlive: true, Once: true,
				URLs:      []string{"https://model.test:" + lab.HTTPSPort + "/name"},
				Transport: lab.SiteTransport(4, secure, false)})
		}()
		killed := false
		for end := min(done+3, *operations); done < end; done++ {
			killed = m.operate() || killed
			_ = ctxtime.Sleep(ctx, m.moment()) // it varies how the operations overlap
		}
		history := m.checkAtRest()
		if !killed {
			m.checkAccepted(history)
		}
		m.checkCommands(history)
		stop()
		r := <-report
		if r.Failed > 0 {
			t.Logf("this round has lost requests:\n%s", strings.Join(r.Errors, "\n"))
		}
		reports[killed] = reports[killed].Add(r)
	}
	t.Logf("seed %d; rounds with a killed leader: %v; other rounds: %v", *seed, reports[true], reports[false])
	if calm := reports[false]; calm.Failed > 0 {
		t.Errorf("requests were lost although no node was killed:\n%s", strings.Join(calm.Errors, "\n"))
	}
	transport := lab.SiteTransport(4, secure, false)
	lab.Eventually(t, time.Minute, "the site", func() error {
		_, err := lab.FetchWith(transport, "https://model.test:"+lab.HTTPSPort+"/name", 15*time.Second)
		return err
	})
}

func (m *model) moment() time.Duration { return time.Duration(m.random.Int64N(int64(2 * time.Second))) }

// operate begins a random operation, and reports whether it has killed a node.
func (m *model) operate() (killed bool) {
	kinds := []string{"good", "good", "good", "crash", "error", "hook", "killed command", "rollback", "scale", "env",
		"killed leader"}
	kind := kinds[m.random.IntN(len(kinds))]
	m.t.Log("operation:", kind)
	switch kind {
	case "killed command":
		m.deploy("good", m.moment())
	case "rollback":
		m.commands.Go(func() { m.note(m.run(time.Hour, "", "stack rollback --quiet --force model")) })
	case "scale":
		m.run(time.Hour, "", fmt.Sprint("scale --detach model_worker=", 1+m.random.IntN(3)))
	case "env":
		m.run(time.Hour, "", fmt.Sprint("service update --detach --env-add HAND=", m.version, " model_worker"))
	case "killed leader":
		var leader string
		lab.Eventually(m.t, time.Minute, "a leader", func() error {
			out, err := m.Run("-H", m.Socket(1), "node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
			found := regexp.MustCompile(`(node\d) Leader`).FindStringSubmatch(out)
			if found == nil {
				return fmt.Errorf("%s: %w", out, lab.ErrOr(err))
			}
			leader = found[1]
			return nil
		})
		m.Control(m.t, "kill", leader)
		m.Control(m.t, "start", leader)
		return true
	default:
		m.deploy(kind, time.Hour)
	}
	return false
}

// run runs a command, and kills it at the end of its life. It returns nil if it has had to.
func (m *model) run(life time.Duration, stdin, line string) *ending {
	ctx, cancel := context.WithTimeout(m.t.Context(), life)
	defer cancel()
	cmd := exec.CommandContext(ctx, m.Binary, append([]string{"-H", m.Socket(1)}, strings.Fields(line)...)...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	m.t.Logf("%s: %v\n%s", line, err, out)
	if err != nil && ctx.Err() != nil {
		return nil
	}
	return &ending{succeeded: err == nil, output: string(out)}
}

func (m *model) note(e *ending) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ended = append(m.ended, *e)
}

// deploy starts the command for the next version.
func (m *model) deploy(kind string, life time.Duration) {
	m.version++
	version, broken, hookCode := m.version, "", 0
	switch kind {
	case "crash", "error":
		broken = kind
	case "hook":
		hookCode = 1
	}
	file := fmt.Sprintf(modelFile, images.Postgres, images.Web, version, broken, hookCode)
	m.commands.Go(func() {
		e := m.run(life, file, "deploy --quiet --wait --resolve-image never --compose-file - model")
		if e == nil {
			return
		}
		if e.succeeded && kind != "good" {
			m.t.Errorf("the command for the broken version %d (%s) has exited with 0", version, kind)
		}
		e.version = version
		m.note(e)
	})
}

// checkAtRest waits for all commands and deploys, and compares the history with the services and the hooks' log.
// It returns the history.
func (m *model) checkAtRest() []*state.Deploy {
	m.commands.Wait()
	var history []*state.Deploy
	own := api.New(lab.Connect(m.t, m.Socket(1)))
	lab.Eventually(m.t, 2*time.Minute, "the end of all deploys", func() error {
		entries, err := own.Deploys(m.t.Context(), "model")
		history = nil
		for i := range entries {
			history = append(history, &entries[i])
		}
		if i := slices.IndexFunc(history, (*state.Deploy).Unfinished); i >= 0 {
			return fmt.Errorf("deploy %d: %+v", history[i].Number, history[i].Run)
		}
		return err
	})
	m.t.Log(m.On(m.t, 1, "stack", "history", "model"))
	m.checkSpecs(history)
	m.checkHooks()
	return history
}

// deployOf returns the deploy of a version, or nil.
func deployOf(history []*state.Deploy, version int) *state.Deploy {
	for _, d := range history {
		variables := d.Services[0].Spec.TaskTemplate.ContainerSpec.Env
		if d.Restores == 0 && slices.Contains(variables, fmt.Sprint("VERSION=", version)) {
			return d
		}
	}
	return nil
}

// checkAccepted checks that the leader has accepted each deploy, and that each command has reported the outcome that
// the history has. Neither is certain while managers are killed.
func (m *model) checkAccepted(history []*state.Deploy) {
	for _, e := range m.ended {
		switch d := deployOf(history, e.version); {
		case e.version == 0:
		case d == nil:
			m.t.Errorf("version %d was refused:\n%s", e.version, e.output)
		case !e.succeeded && d.Outcome == state.DeploySucceeded:
			m.t.Errorf("deploy %d has succeeded, but its command has failed:\n%s", d.Number, e.output)
		}
	}
}

var rollbackTarget = regexp.MustCompile(`Rollback of stack model to deploy (\d+)`)

// checkCommands checks that each command that has exited with 0 has a deploy that has succeeded. It ends the round.
func (m *model) checkCommands(history []*state.Deploy) {
	for _, e := range m.ended {
		target := rollbackTarget.FindStringSubmatch(e.output)
		isItsSuccess := func(d *state.Deploy) bool {
			if target == nil {
				return d == deployOf(history, e.version) && d.Outcome == state.DeploySucceeded
			}
			// A rollback that changes nothing gets no entry.
			reachesTarget := strconv.Itoa(d.Restores) == target[1] || strconv.Itoa(d.Number) == target[1]
			return reachesTarget && d.Outcome == state.DeploySucceeded
		}
		if e.succeeded && !slices.ContainsFunc(history, isItsSuccess) {
			m.t.Errorf("a command has exited with 0, but its deploy has not succeeded:\n%s", e.output)
		}
	}
	m.ended = nil
	if m.t.Failed() {
		m.t.FailNow()
	}
}

// checkSpecs compares the services and their running tasks with the current deploy.
func (m *model) checkSpecs(history []*state.Deploy) {
	current := deploy.Current(history)
	i := slices.IndexFunc(history, func(d *state.Deploy) bool { return d.Number == current })
	if i < 0 {
		m.t.Fatalf("the history lacks the current deploy, %d", current)
	}
	stayed := map[string]bool{}
	for _, d := range history[i:] {
		for _, s := range d.Run.Stayed {
			stayed[s.Name] = true
		}
	}
	for _, want := range history[i].Services {
		if !stayed[want.Spec.Name] {
			m.checkService(want.Spec, history[i])
		}
	}
}

// checkService compares a service with its spec in a deploy, apart from the changes by hand.
func (m *model) checkService(want swarm.ServiceSpec, d *state.Deploy) {
	node := lab.Connect(m.t, m.Socket(1))
	got, _, err := node.ServiceInspectWithRaw(m.t.Context(), want.Name, swarm.ServiceInspectOptions{})
	if err != nil {
		m.t.Fatal(err)
	}
	have := deploy.NameNetworks(got.Spec, func(string) string { return "model_default" })
	have.Mode = want.Mode
	have.TaskTemplate.ContainerSpec.Env = withoutHand(have.TaskTemplate.ContainerSpec.Env)
	if differences := deploy.Diff(have, want); len(differences) > 0 {
		m.t.Errorf("%s differs from deploy %d: %v", want.Name, d.Number, differences)
	}
	if d.Outcome != state.DeploySucceeded {
		return // an update may have been paused
	}
	tasks, err := node.TaskList(m.t.Context(), swarm.TaskListOptions{Filters: filters.NewArgs(
		filters.Arg("service", got.ID), filters.Arg("desired-state", "running"))})
	if err != nil {
		m.t.Fatal(err)
	}
	for _, t := range tasks {
		variables := withoutHand(t.Spec.ContainerSpec.Env)
		if !slices.Equal(variables, withoutHand(want.TaskTemplate.ContainerSpec.Env)) {
			m.t.Errorf("a task of %s has %v, which is not what deploy %d has", want.Name, variables, d.Number)
		}
	}
}

// withoutHand returns variables without the one that is only set by hand.
func withoutHand(variables []string) []string {
	all := slices.Sorted(slices.Values(variables))
	return slices.DeleteFunc(all, func(v string) bool { return strings.HasPrefix(v, "HAND=") })
}

// checkHooks checks that each hook has ended before the next one began.
func (m *model) checkHooks() {
	var log string
	lab.Eventually(m.t, time.Minute, "the hooks' log", func() (err error) {
		log, err = m.Run("-H", m.Socket(1), "exec", "model_migrator", "cat", "/data/log")
		if err != nil {
			return fmt.Errorf("%s: %w", log, err)
		}
		return nil
	})
	for pair := range slices.Chunk(strings.Split(strings.TrimSpace(log), "\n"), 2) {
		version, begins := strings.CutPrefix(pair[0], "begin ")
		if !begins || len(pair) < 2 || pair[1] != "end "+version {
			m.t.Fatalf("hooks have overlapped, or one was cut off:\n%s", log)
		}
	}
}
