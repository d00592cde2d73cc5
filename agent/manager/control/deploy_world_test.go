package control

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// world is a swarm with the real store, API, scheduler and deploy runner, and simulated nodes. A task behaves as the
// tag of its image says:
//
//	crash    exits with 1 after a second        late   does so after 8 s
//	done     exits with 0 after a second        error  listens, but fails its probe
//	missing  is rejected                        slow   needs a minute to start
//	rounds   exits with 0 after 15 s, or -N s   busy   fails its probe with 503
//	aborts   exits with 1 before it is ready
//	quits    exits with 0 before it is healthy  deaf   never listens
//	needs-N  exits with 1 after a second, unless all tasks of the service db have been running for N seconds
//	mixed    exits with 0 after 7 s, but with 1 after three such exits
//	warming  fails its probe with 500 until the job migrate has completed
//
// The option env=fail-500 makes any image behave as error, and env=other-port keeps it from listening on 8080,
// where only the image proxied listens.
// Every image but app writes to its volume when it starts, and pg declares it as a VOLUME.
// A hook's command is the number of seconds that it takes, and its exit code. Sites are served on port 80.
type world struct {
	t        testing.TB
	store    *state.Store
	proposer *rafttest.Proposer
	backend  *Backend
	// endTerm stops the present leader.
	endTerm func()
	// warnings are those of the last change by hand.
	warnings []string

	mu sync.Mutex
	// hooks has the hooks that run, by task. faults are the rules that hooks have broken.
	hooks  map[string]string
	faults []string
	files  projectFiles
	// audited has the audit entries of all leaders.
	audited []string
}

const testStack = "s"

var ada = submitter{who: "ada", via: "access", from: "192.0.2.7"}

// newWorld starts a world, which ends with the test.
func newWorld(t testing.TB) *world {
	w := &world{t: t, store: state.New(), hooks: map[string]string{}}
	w.proposer = rafttest.NewProposer(w.store)
	w.backend = &Backend{Node: worldNode{w: w}, Now: time.Now, Submitted: make(chan struct{}, 1)}
	w.backend.AskRefusals = func(context.Context, *state.Node, string) ([]api.RefusedDestination, error) {
		return nil, nil
	}
	ops := []state.Op{{Action: state.Create, Object: &state.Cluster{
		ID: "swarm", Level: state.Level, SubnetSize: 20, MeshSubnet: netip.MustParsePrefix("100.127.0.0/16"),
		DefaultAddrPool: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
	}}, {Action: state.Create, Object: &state.Network{ID: "ingress", Spec: swarm.NetworkSpec{
		Annotations: swarm.Annotations{Name: "ingress"}, Ingress: true,
	}}}}
	for _, name := range []string{"users", "admins"} {
		ops = append(ops, state.Op{Action: state.Create, Object: &state.Secret{ID: name, Spec: swarm.SecretSpec{
			Annotations: swarm.Annotations{Name: name}, Data: []byte("ada:$2y$05$" + strings.Repeat("a", 53)),
		}}})
	}
	ops = append(ops, seedSecrets()...)
	n := &state.Node{ID: "n1", MinPort: 1, Status: swarm.NodeStatus{State: swarm.NodeStateReady}}
	n.Description.Hostname = "n1"
	state.SetProgram(&n.Description, state.Program{Version: "test", Level: state.Level})
	w.must(w.propose(append(ops, state.Op{Action: state.Create, Object: n})...))
	stopNodes := w.start(w.runNodes)
	w.elect()
	t.Cleanup(func() {
		w.endTerm()
		stopNodes()
	})
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) propose(ops ...state.Op) error {
	_, err := w.proposer.Propose(context.Background(), state.Batch{Ops: ops, Time: time.Now()})
	return err
}

func (w *world) start(loops ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	for _, loop := range loops {
		all.Go(func() { loop(ctx) })
	}
	return func() {
		cancel()
		all.Wait()
	}
}

// elect replaces the leader by one that knows only the store.
func (w *world) elect() {
	if w.endTerm != nil {
		w.endTerm()
	}
	AuditDeploys(w.backend, w.audit)
	scheduler, err := sched.New(sched.Config{Store: w.store, Proposer: w.proposer})
	w.must(err)
	w.endTerm = w.start(func(ctx context.Context) {
		if err := scheduler.Run(ctx); err != nil {
			w.t.Error(err)
		}
	}, func(ctx context.Context) { w.backend.RunDeploys(ctx, slog.New(slog.NewTextHandler(w, problems))) })
}

var problems = &slog.HandlerOptions{Level: slog.LevelError}

// Write fails the test with a line of the deploy runner's log.
func (w *world) Write(line []byte) (int, error) {
	w.t.Errorf("%s", line)
	return len(line), nil
}

type worldNode struct {
	LocalNode
	w *world
}

func (n worldNode) Cluster() (Cluster, bool) { return worldCluster{w: n.w}, true }

type worldCluster struct {
	Cluster
	w *world
}

func (c worldCluster) Store() *state.Store { return c.w.store }
func (c worldCluster) IsLeader() bool      { return true }

func (c worldCluster) Propose(ctx context.Context, b state.Batch) (uint64, error) {
	return c.w.proposer.Propose(ctx, b)
}

func (c worldCluster) Volumes(_ context.Context, _ string, r state.VolumeRequest) (answer state.VolumeAnswer, _ error) {
	if r.Do == state.VolumesList {
		answer.Volumes = []state.EngineVolume{{Name: "votes"}}
	}

	answer.Changed = r.Do == state.VolumesFindData

	v := c.w.store.View()
	for _, id := range r.Tasks {
		t := v.Task(id)
		name, _, _ := strings.Cut(v.Revision(t.ServiceID, t.SpecVersion).Spec.ContainerSpec.Image, ":")
		answer.Changed = name != "app" && len(r.Names) > 0
		if name == "pg" {
			answer.Declared = []string{"/data"}
		}
	}
	return answer, nil
}

func (c worldCluster) Logs(context.Context, string, string, container.LogsOptions) (io.ReadCloser, bool, error) {
	return io.NopCloser(strings.NewReader("2026-01-01T00:00:00.000000000Z its last words\n")), true, nil
}

// runNodes moves each task on, as its node would.
func (w *world) runNodes(ctx context.Context) {
	// Commands come at multiples of 100 ms. If a task changed in the same instant, chance would decide their order.
	w.pass(50 * time.Millisecond)
	for tick := time.Tick(100 * time.Millisecond); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		v := w.store.View()
		var ops []state.Op
		for _, t := range v.Tasks() {
			if t.NodeID == "" || state.Terminal(t.Status.State) || state.Rank(t.Status.State) < state.Rank("assigned") {
				continue
			}
			status := w.files.start(v, t, nextStatus(v, t))
			if state.SameJSON(status, t.Status) {
				continue
			}
			next := t.Clone()
			next.Status, next.AppliedAt = status, time.Now()
			next.Status.Timestamp = next.AppliedAt
			if strings.HasPrefix(status.Message, noAnswer) {
				next.Reasons = reason.TableOf(reason.Public(status.Message).As(reason.NotServing))
			} else if status.Message == otherPort.String() {
				next.Reasons = reason.TableOf(otherPort)
			} else if status.Message == ranOnce.String() {
				next.Reasons = reason.TableOf(ranOnce)
			}
			if image := v.Revision(t.ServiceID, t.SpecVersion).Spec.ContainerSpec.Image; image == "app:server" {
				next.Served = true
			}
			if status.State == swarm.TaskStateRunning && t.RunningAt.IsZero() {
				next.RunningAt = next.AppliedAt
			}
			ops = append(ops, updateOp(next))
		}
		w.reportFiles(v)
		if len(ops) > 0 && w.propose(ops...) == nil { // after a conflict, the next tick tries again
			for _, op := range ops {
				w.watchHook(op.Object.(*state.Task))
			}
		}
	}
}

// watchHook notes hooks of different versions that overlap, and those that are stopped halfway.
func (w *world) watchHook(t *state.Task) {
	if !t.Hook {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	_, ran := w.hooks[t.ID]
	switch {
	case t.Status.State == swarm.TaskStateStarting:
		image := w.store.View().Revision(t.ServiceID, t.SpecVersion).Spec.ContainerSpec.Image
		for _, other := range w.hooks {
			if other != image {
				w.faults = append(w.faults, "the hooks of "+image+" and "+other+" overlap")
			}
		}
		w.hooks[t.ID] = image
	case ran && t.Status.State == swarm.TaskStateShutdown:
		w.faults = append(w.faults, "the hook of "+w.hooks[t.ID]+" was stopped halfway")
		fallthrough
	case state.Terminal(t.Status.State):
		delete(w.hooks, t.ID)
	}
}

func (w *world) checkHooks() {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.faults) > 0 {
		w.t.Errorf("%q", w.faults)
	}
}

// parseServices reads services like "web=app:1 site=a.test:80; db=pg:1 volume=data".
func parseServices(text string) (r api.DeployRequest, err error) {
	for line := range strings.SplitSeq(text, ";") {
		words := strings.Fields(line)
		name, image, _ := strings.Cut(words[0], "=")
		listed, entry := state.ListedService{Name: name}, state.DeployedService{}
		s := &entry.Spec
		s.Name, s.Labels = name, map[string]string{state.LabelStack: testStack}
		s.Mode.Replicated = &swarm.ReplicatedService{}
		s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image}
		for _, word := range words[1:] {
			if err := setOption(&entry, &listed, word); err != nil {
				return r, err
			}
		}
		r.Listed, r.Services = append(r.Listed, listed), append(r.Services, entry)
	}
	return r, nil
}

func setOption(entry *state.DeployedService, listed *state.ListedService, word string) error {
	s := &entry.Spec
	c := s.TaskTemplate.ContainerSpec
	switch key, value, _ := strings.Cut(word, "="); key {
	case "site":
		s.Labels[state.LabelWeb] = strings.TrimSpace(s.Labels[state.LabelWeb] + " " + value)
		s.Labels[state.LabelProbe], s.Labels[state.LabelUpdateOrder] = "true", state.OrderAuto
	case "hook":
		s.Labels[state.LabelPreStart] = strings.ReplaceAll(value, ",", " ")
	case "volume":
		c.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: value, Target: "/data"}}
	case "ro": // after volume
		c.Mounts[0].ReadOnly = true
	case "external":
		options := &mount.VolumeOptions{}
		c.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: value, Target: "/data", VolumeOptions: options}}
	case "give-up":
		s.Labels[state.LabelReplaceVolume] = value
	case "files":
		mountFiles(c, value)
	case "replicas":
		n, _ := strconv.ParseUint(value, 10, 8)
		s.Mode.Replicated.Replicas = &n
	case "copies":
		s.Labels[state.LabelVolumeCopies] = value
	case "env":
		c.Env = []string{"V=" + value}
	case "host":
		c.Hosts = append(c.Hosts, value+" db")
	case "port":
		port, _ := strconv.Atoi(value)
		s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: uint32(port), TargetPort: 80}}}
	case "at": // after port
		s.Labels[state.LabelPublish+state.PortName(s.EndpointSpec.Ports[0])] = value
	case "may-finish":
		s.Labels[state.LabelMayFinish] = value
	case "restart":
		condition, attempts, limited := strings.Cut(value, ":")
		s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyCondition(condition)}
		if n, _ := strconv.ParseUint(attempts, 10, 8); limited {
			s.TaskTemplate.RestartPolicy.MaxAttempts = &n
		}
	case "action":
		s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, FailureAction: value}
	case "monitor":
		monitor, err := time.ParseDuration(value)
		s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Monitor: monitor}
		return err
	case "on":
		s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==" + value}}
	case "timeout":
		s.Labels[state.LabelUpdateTimeout] = value
	case "start-period":
		period, err := time.ParseDuration(value)
		c.Healthcheck = &container.HealthConfig{StartPeriod: period}
		return err
	case "order":
		s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: value}
	case "started":
		listed.After = append(listed.After, state.Condition{Service: value, Is: deploy.Started})
	case "global":
		s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
	case "job":
		s.Mode, entry.Once = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}, true
	case "temporary":
		s.Labels[state.LabelTemporary] = "true"
	case "built":
		listed.Built = true
	case "own-volume":
		listed.OwnVolumes = []string{"/data"}
	case "once":
		entry.Once = true
	case "after":
		listed.After = append(listed.After, state.Condition{Service: value, Is: deploy.Healthy})
	case "completed":
		listed.After = append(listed.After, state.Condition{Service: value, Is: deploy.Completed})
	case "login":
		listed.Login = loginOf(value)
	default:
		return fmt.Errorf("unknown option %q", word)
	}
	return nil
}

func loginOf(user string) string {
	return base64.URLEncoding.EncodeToString([]byte(`{"username":"` + user + `","password":"hunter2"}`))
}

// submit submits a safe deploy, unless the options say otherwise.
func (w *world) submit(services string, options ...string) (api.DeployProgress, error) {
	w.t.Helper()
	r, err := parseServices(services)
	w.must(err)
	r.Safe, r.Prune = !slices.Contains(options, "unsafe"), slices.Contains(options, "prune")
	r.Partial = slices.Contains(options, "partial")
	if slices.Contains(options, "rollback") {
		r.Restores = 1
	}
	return w.backend.submit(testStack, ada, r)
}

func (w *world) history() []*state.Deploy { return w.store.View().Deploys(testStack) }

// pass lets simulated time pass.
func (w *world) pass(d time.Duration) { <-time.After(d) }

// settle waits until no deploy is unfinished.
func (w *world) settle() {
	w.t.Helper()
	for end := time.Now().Add(time.Hour); slices.ContainsFunc(w.history(), (*state.Deploy).Unfinished); {
		if time.Now().After(end) {
			last := w.history()[len(w.history())-1]
			w.t.Fatalf("deploy %d is still %s, and waits for %q", last.Number, last.Run.Phase, last.Run.Waiting)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// byHand updates a service through the service API.
func (w *world) byHand(name string, edit func(*swarm.ServiceSpec)) error {
	s, err := w.backend.GetService(name, false)
	if err != nil {
		return err
	}
	spec := deploy.CloneSpec(s.Spec)
	edit(&spec)
	done, err := w.backend.UpdateService(s.ID, s.Version.Index, spec, swarm.ServiceUpdateOptions{}, false)
	if err == nil {
		w.warnings = done.Warnings
	}
	return err
}

// runningImages returns the images of the tasks that run for a service.
func runningImages(v state.View, s *state.Service) (images []string) {
	for _, t := range v.TasksByService(s.ID) {
		if t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning {
			images = append(images, v.Revision(t.ServiceID, t.SpecVersion).Spec.ContainerSpec.Image)
		}
	}
	slices.Sort(images)
	return images
}
