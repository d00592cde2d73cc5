package apiserver

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

const shopImage = "meshswarm.alt/shop/web.alt:1"

var someLogin = base64.URLEncoding.EncodeToString([]byte(`{"username":"ci","password":"x"}`))

// stacks is a swarm with the stacks shop and shop_eu. ci is the deployer of shop, at a manager that does not lead.
type stacks struct {
	leader *fakeCluster
	admin  *client.Client
	server *Server
	ci     userClient
	// asked counts the requests to that manager's engine.
	asked *atomic.Int32
}

// stacksCluster has a volume of each stack on each node.
type stacksCluster struct{ *fakeCluster }

func (stacksCluster) Volumes(context.Context, string, state.VolumeRequest) (a state.VolumeAnswer, _ error) {
	for _, stack := range []string{"shop", "shop_eu"} {
		a.Volumes = append(a.Volumes, state.EngineVolume{UsedBy: []string{"shop_eu_web.1.x"},
			Name: stack + "_data", Driver: "local", Mountpoint: "/" + hidden, Labels: inStack("", stack).Labels})
	}
	return a, nil
}

// stacksStats has figures of all services.
type stacksStats struct {
	StatsSource
	store *state.Store
}

func (s stacksStats) Stats() api.Stats {
	out := api.Stats{MetricsAddr: hidden, LoneImages: []api.LoneImage{{Image: hidden}},
		Nodes: []api.NodeStats{{ID: testNode, EngineError: hidden, Disks: []api.Disk{{Path: hidden}}}}}
	for _, service := range s.store.View().Services() {
		port := api.MachinePort{Service: service.ID, Protocol: hidden}
		if service.Spec.Labels[state.LabelStack] == "shop" {
			port.Protocol, port.Port = "tcp", 5432
		}
		out.Nodes[0].MachinePorts = append(out.Nodes[0].MachinePorts, port, api.MachinePort{Protocol: hidden})

		for _, site := range service.Sites() {
			out.Sites = append(out.Sites, api.SiteStats{Route: site.Route(), ServiceID: service.ID})
			out.TroubledSites = append(out.TroubledSites, api.Site{Route: site.Route(), ServiceID: service.ID})
			out.Traffic = append(out.Traffic, api.Traffic{From: hidden, To: service.ID})
		}
	}
	return out
}

func (s stacksStats) Service(id string) (out api.ServiceHistory) {
	for _, task := range s.store.View().TasksByService(id) {
		out.Tasks = append(out.Tasks, api.TaskStats{ID: task.ID})
	}
	return out
}

// echoCheck finds all that it is asked for, and a directory of shop_eu.
func echoCheck(_ context.Context, check state.NodeCheck) (state.NodeFindings, error) {
	found := state.NodeFindings{
		Paths: map[string]state.PathInfo{}, ImageUsers: map[string]string{},
		ChangedFiles: map[string]map[string]string{},
		Directories:  []state.DataPath{{Service: "shop_eu_web"}},
	}
	for _, path := range check.Paths {
		found.Paths[path] = state.PathInfo{Exists: true}
	}
	for _, image := range check.Images {
		found.ImageUsers[image] = "root"
	}
	for _, name := range check.Volumes {
		found.ChangedFiles[name] = map[string]string{}
	}
	return found, nil
}

// searchStacks has a line of each stack.
func searchStacks(_ context.Context, q logs.Query, out *logs.Writer) error {
	for _, stack := range []string{"shop", "shop_eu"} {
		source := &logs.Source{Kind: q.Kind, Stack: stack}
		if !q.Selects(source) {
			continue
		}
		line := logs.Line{Source: source, Time: time.Now(), Stream: logs.Stdout, Text: []byte("line of " + stack)}
		if err := out.Write(line); err != nil {
			return err
		}
	}
	return out.WriteExisting(logs.Slice())
}

func inStack(name, stack string) swarm.Annotations {
	return swarm.Annotations{Name: name, Labels: map[string]string{state.LabelStack: stack}}
}

// stackSpec returns the spec of a service of a stack.
func stackSpec(stack, key string, edits ...func(*swarm.ServiceSpec)) swarm.ServiceSpec {
	s := spec("")
	s.Annotations, s.TaskTemplate.ContainerSpec.Image = inStack(stack+"_"+key, stack), shopImage
	for _, edit := range edits {
		edit(&s)
	}
	return s
}

func addLabel(key, value string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.Labels[key] = value }
}

func mountAt(kind mount.Type, source string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		m := mount.Mount{Type: kind, Source: source, Target: "/" + strings.ReplaceAll(source, "/", "")}
		if kind == mount.TypeVolume {
			m.VolumeOptions = &mount.VolumeOptions{Labels: inStack("", s.Labels[state.LabelStack]).Labels}
		}
		s.TaskTemplate.ContainerSpec.Mounts = append(s.TaskTemplate.ContainerSpec.Mounts, m)
	}
}

func startStacks(t *testing.T) stacks {
	t.Helper()
	sw := stacks{leader: newFakeCluster(t), asked: new(atomic.Int32)}
	follower := newFakeCluster(t)
	follower.self, follower.store = testWorker, sw.leader.store
	n := usersNode(t, follower)
	n.cluster = stacksCluster{follower}
	first, admin := start(t, Config{Node: managerNode(stacksCluster{sw.leader})})
	forward := httptest.NewServer(first.Handler())
	t.Cleanup(forward.Close)
	sw.admin = admin
	sw.server, _ = start(t, Config{Node: n, Engine: startEngine(t, viewerEngine(sw.asked)), Member: memberWith(Member{
		Forward: &toServer{url: forward.URL}, Dialer: fakeDialer{task: "shop-task"}, Check: echoCheck,
		Logs:  searchStacks,
		Stats: func() StatsSource { return stacksStats{store: follower.store} },
	})})
	cluster := sw.leader.store.View().Cluster().Clone()
	cluster.Spec.Labels = map[string]string{"team": hidden}
	cluster.SiteAuthority = &state.SiteAuthority{Cert: []byte("PEM"), Key: []byte(hidden)}
	sw.leader.change(t, cluster)
	worker := sw.leader.store.View().Node(testWorker).Clone()
	state.SetProgram(&worker.Description, state.Program{Version: "0.6.0", Level: state.Level})
	sw.leader.change(t, worker)
	sw.leader.onLogs(func(context.Context, string, string, container.LogsOptions) (io.ReadCloser, bool, error) {
		return io.NopCloser(bytes.NewReader(engineLog("out:hello"))), false, nil
	})
	sw.addStack(t, "shop", "shop", "shop.test")
	sw.addStack(t, "shop_eu", hidden, "eu.test")
	sw.ci = addUser(t, socketOf(admin), n, deployerOf("shop"))
	sw.ci.kept = &http.Transport{TLSClientConfig: sw.ci.secure}
	t.Cleanup(sw.ci.kept.CloseIdleConnections)
	return sw
}

// addStack adds an object of each kind, with a value in it.
func (sw stacks) addStack(t *testing.T, stack, value, host string) {
	t.Helper()
	ctx, data := t.Context(), []byte(value)
	_, err1 := sw.admin.SecretCreate(ctx, swarm.SecretSpec{Annotations: inStack(stack+"_key", stack), Data: data})
	_, err2 := sw.admin.ConfigCreate(ctx, swarm.ConfigSpec{Annotations: inStack(stack+"_conf", stack), Data: data})
	_, err3 := sw.admin.NetworkCreate(ctx, stack+"_net",
		network.CreateOptions{Driver: "overlay", Labels: inStack("", stack).Labels})
	if err1 != nil || err2 != nil || err3 != nil {
		t.Fatal(err1, err2, err3)
	}
	web := stackSpec(stack, "web", mountAt(mount.TypeVolume, stack+"_data"), addLabel(state.LabelWeb, host+":80"))
	web.TaskTemplate.ContainerSpec.Env = []string{"A=" + value}
	id := create(t, sw.admin, web)
	job := create(t, sw.admin, stackSpec(stack, "job", addLabel(state.LabelSchedule, "manual"),
		withMode(swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}})))
	scheduled := sw.leader.store.View().Service(job).Clone()
	scheduled.Runs.Schedule = value
	sw.leader.change(t, scheduled)
	addTask(t, sw.leader, id, stack+"-task", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	addTask(t, sw.leader, id, stack+"-command", 1, swarm.TaskStateRunning, swarm.TaskStateRunning,
		func(task *state.Task) { task.Hook, task.OneOff = true, true })
	sw.leader.apply(t, state.Op{Action: state.Create, Object: &state.Deploy{Stack: stack, Number: 1, User: value,
		Outcome: state.DeploySucceeded, Services: []state.DeployedService{{Spec: web}}}})
}

// nameForm is how a request names an object.
type nameForm int

const (
	byName nameForm = iota
	byID
	byPrefix
)

// words replaces the words of a deployerRow by the objects of a stack.
func (sw stacks) words(stack string, form nameForm) *strings.Replacer {
	v := sw.leader.store.View()
	names := map[string]string{
		"service": stack + "_web", "job": stack + "_job", "secret": stack + "_key", "config": stack + "_conf",
		"network": stack + "_net", "task": stack + "-task", "command": stack + "-command",
	}
	versions := map[string]uint64{}
	var objects []state.Object
	for _, kind := range []state.Kind{state.KindService, state.KindSecret, state.KindConfig, state.KindNetwork} {
		objects = append(objects, v.ByIDPrefix(kind, "", 0)...)
	}
	for _, o := range objects {
		var named struct{ Spec swarm.Annotations }
		text, _ := json.Marshal(o)
		_ = json.Unmarshal(text, &named)
		for word, name := range names {
			if name == named.Spec.Name {
				versions[word] = o.Head().Version.Index
				names[word] = map[nameForm]string{byName: name, byID: o.Key(), byPrefix: o.Key()[:8]}[form]
			}
		}
	}
	pairs := []string{
		"<stack>", stack, "<volume>", stack + "_data", "<image>", shopImage,
		"<version>", fmt.Sprint(versions["service"]),
		"<secret version>", fmt.Sprint(versions["secret"]), "<config version>", fmt.Sprint(versions["config"]),
	}
	for word, name := range names {
		pairs = append(pairs, "<"+word+">", name)
	}
	return strings.NewReplacer(pairs...)
}

// send sends a value as ci.
func (sw stacks) send(t *testing.T, request string, body any) (int, string) {
	text, _ := json.Marshal(body)
	return sw.ci.do(t, request, string(text))
}

func (sw stacks) service(name string) *state.Service {
	return sw.leader.store.View().ServiceByName(name)
}

func (sw stacks) updatePath(name string) string {
	return fmt.Sprintf("POST /services/%s/update?version=%d", name, sw.service(name).Version.Index)
}

// update updates a service as the admin, and returns the warnings.
func (sw stacks) update(t *testing.T, s swarm.ServiceSpec) string {
	t.Helper()
	done, err := sw.admin.ServiceUpdate(t.Context(), s.Name, sw.service(s.Name).Version, s,
		swarm.ServiceUpdateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(done.Warnings, "\n")
}

func deployOf(specs ...swarm.ServiceSpec) (r api.DeployRequest) {
	for _, s := range specs {
		r.Services = append(r.Services, state.DeployedService{Spec: s})
		r.Listed = append(r.Listed, state.ListedService{Name: s.Name})
	}
	return r
}

func wantAnswer(t *testing.T, what string, code int, text string) func(int, string) {
	return func(got int, answer string) {
		t.Helper()
		if got != code || !strings.Contains(answer, text) {
			t.Errorf("%s: %d %s, want %d %s", what, got, answer, code, text)
		}
	}
}

// TestDeployerSpecsPassOneGuard: each route that takes a spec refuses the same things.
func TestDeployerSpecsPassOneGuard(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	create(t, sw.admin, stackSpec("shop_eu", "port", publish(9000, "")))
	index := sw.leader.store.Index()
	for denial, edit := range map[string]func(*swarm.ServiceSpec){
		"the node's path / needs an admin":        mountAt(mount.TypeBind, "/"),
		"the volume shop_eu_data does not belong": mountAt(mount.TypeVolume, "shop_eu_data"),
		"the port 9000/tcp is taken":              publish(9000, ""),
		"the domain eu.test is not one of yours":  addLabel(state.LabelWeb, "eu.test:80"),
	} {
		fresh, web := stackSpec("shop", "new", edit), stackSpec("shop", "web", edit)
		text, _ := json.Marshal(fresh)
		change := api.Change{Do: "create", Kind: "service", Spec: text}
		for request, c := range map[string]struct {
			body   any
			status int
		}{
			"POST /services/create":              {fresh, 403},
			sw.updatePath("shop_web"):            {web, 403},
			"POST /meshswarm/stacks/shop/submit": {deployOf(web), 403},
			"POST /meshswarm/dry-run":            {api.DryRunRequest{Changes: []api.Change{change}}, 200},
			"POST /meshswarm/stacks/shop/check":  {api.StackCheck{Services: []swarm.ServiceSpec{web}}, 200},
		} {
			code, answer := sw.send(t, request, c.body)
			wantAnswer(t, request, c.status, denial)(code, answer)
			if strings.Contains(answer, "shop_eu_web") || strings.Contains(answer, "shop_eu_port") {
				t.Errorf("%s names another service: %s", request, answer)
			}
		}
	}
	wantAnswer(t, "leaving the stack", 403, "one of your stacks")(
		sw.send(t, sw.updatePath("shop_web"), stackSpec("shop", "web", addLabel(state.LabelStack, "shop_eu"))))
	wantAnswer(t, "the ingress network", 403, "outside your stacks")(sw.send(t, "DELETE /networks/ingress", nil))
	wantAnswer(t, "a privileged exec", 403, "a privileged exec is for admins")(sw.send(t,
		"POST /meshswarm/tasks/shop-task/engine/containers/task/exec", map[string]bool{"privileged": true}))
	if sw.leader.store.Index() != index {
		t.Error("the store has changed")
	}
}

func TestDeployerKeepsOnlyWhatIsGiven(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	plain, bound := stackSpec("shop", "web"), stackSpec("shop", "web", mountAt(mount.TypeBind, "/run/a.sock"))
	const exit = "service shop_web has the node's path /run/a.sock"
	warnings := sw.update(t, bound)
	if !strings.Contains(warnings, "deployer ci can now reach beyond its stacks: "+exit) {
		t.Errorf("the admin's warnings: %s", warnings)
	}
	second := access.Request{Rights: deployerOf("shop")}
	second.Name = "second"
	_, code, answer := askForAccess(t, socketOf(sw.admin), second)
	wantAnswer(t, "another deployer", 409, exit)(code, answer)
	wantAnswer(t, "the remedy for a project's file", 409, "x-mount: send")(code, answer)
	second.Force = true
	_, code, answer = askForAccess(t, socketOf(sw.admin), second)
	wantAnswer(t, "with force", 201, exit)(code, answer)
	wantAnswer(t, "its creator", 201, `"CreatedBy":"`+accountOfTest(t))(code, answer)

	bound.TaskTemplate.ForceUpdate++
	wantAnswer(t, "an update", 200, "")(sw.send(t, sw.updatePath("shop_web"), bound))
	sw.update(t, plain)
	wantAnswer(t, "a rollback", 403, "the node's path")(
		sw.send(t, sw.updatePath("shop_web")+"&rollback=previous", plain))
	wantAnswer(t, "the same spec", 200, "")(sw.send(t, sw.updatePath("shop_web"), plain))
	if previous := sw.service("shop_web").PreviousSpec; previous != nil {
		t.Errorf("a failing update would bring back %+v", previous.TaskTemplate.ContainerSpec)
	}

	lent := stackSpec("shop_eu", "web")
	lent.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop_net"}}
	sw.update(t, lent)
	wantAnswer(t, "a network in use", 409, "something outside your stacks")(
		sw.send(t, "DELETE /networks/shop_net", nil))
}

// TestDeployerStepsAreChecked: the leader carries out a deploy with the rights of the user who has submitted it.
func TestDeployerStepsAreChecked(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	last := func() *state.Deploy {
		history := sw.leader.store.View().Deploys("shop")
		return history[len(history)-1]
	}
	others := sw.leader.store.View().SecretByName("shop_eu_key")
	request := deployOf()
	request.Unused = []state.DeployStep{{Do: "remove", Kind: "secret", Name: "shop_key", ID: others.ID}}
	wantAnswer(t, "submit", 202, "")(sw.send(t, "POST /meshswarm/stacks/shop/submit", request))
	polltest.Until(t, "the end of the deploy", func() bool { return last().Run != nil && !last().Unfinished() })
	if sw.leader.store.View().Secret(others.ID) == nil || last().User != "ci" {
		t.Errorf("the deploy of %s has removed another stack's secret", last().User)
	}

	// The deploy was accepted while the service still had the path.
	queued := deployOf(stackSpec("shop", "web", mountAt(mount.TypeBind, "/run/a.sock"))).Deploy("shop")
	queued.Number, queued.Run.Scope = last().Number+1, deployerOf("shop").Scope
	sw.leader.apply(t, state.Op{Action: state.Create, Object: queued})
	polltest.Until(t, "the outcome", func() bool { return last().Outcome != "" })
	if !strings.Contains(last().Error, "the node's path /run/a.sock needs an admin") {
		t.Errorf("the deploy has ended with %s %s", last().Outcome, last().Error)
	}
}

// TestOverlappingNames: shop and shop_us both derive the name shop_us_data, and only the first gets it.
func TestOverlappingNames(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	both := deployOf(stackSpec("shop", "a", mountAt(mount.TypeVolume, "shop_us_data")), stackSpec("shop", "b"))
	wantAnswer(t, "submit", 202, "")(sw.send(t, "POST /meshswarm/stacks/shop/submit", both))
	polltest.Until(t, "the services", func() bool { return sw.service("shop_a") != nil && sw.service("shop_b") != nil })
	node := sw.leader.store.View().Node(testNode).Clone()
	node.Volumes = []state.Volume{{Name: "shop_us_data"}}
	sw.leader.change(t, node)
	wantAnswer(t, "remove", 204, "")(sw.send(t, "DELETE /meshswarm/stacks/shop/history", nil))
	wantAnswer(t, "remove", 200, "")(sw.send(t, "DELETE /services/shop_a", nil))
	_, err := sw.admin.ServiceCreate(t.Context(), stackSpec("shop_us", "db", mountAt(mount.TypeVolume, "shop_us_data")),
		swarm.ServiceCreateOptions{})
	wantText(t, err, "volume shop_us_data belongs to stack shop")
	wantAnswer(t, "the same volume again", 201, "")(sw.send(t, "POST /services/create", both.Services[0].Spec))

	// The admin's service arrives between the deployer's decision and its commit.
	sw.leader.mu.Lock()
	sw.leader.before = func() {
		create(t, sw.admin, stackSpec("shop_uk", "db", mountAt(mount.TypeVolume, "shop_uk_data")))
	}
	sw.leader.mu.Unlock()
	wantAnswer(t, "a race", 403, "does not belong")(
		sw.send(t, "POST /services/create", stackSpec("shop", "c", mountAt(mount.TypeVolume, "shop_uk_data"))))
}
