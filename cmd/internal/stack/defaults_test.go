package stack

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// deployCase is a deploy of files over the services in running, which have only the labels that are written there.
type deployCase struct {
	files, running string
	// runsOn has a node for each running task of service a.
	runsOn []string
	stats  api.Stats
}

// plan returns the deploy's plan before planServices, and what it prints.
func (c deployCase) plan(t *testing.T) (*stackPlan, *strings.Builder) {
	t.Helper()
	routes := http.NewServeMux()
	routes.HandleFunc("GET /{version}/tasks", func(w http.ResponseWriter, _ *http.Request) {
		tasks := []swarm.Task{}
		for _, node := range c.runsOn {
			tasks = append(tasks,
				swarm.Task{ServiceID: "a", NodeID: node, Status: swarm.TaskStatus{State: swarm.TaskStateRunning}})
		}
		_ = json.NewEncoder(w).Encode(tasks)
	})
	routes.HandleFunc("GET "+api.RouteIndex.Path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.LevelHeader, strconv.Itoa(state.Level))
	})
	manager := httptest.NewServer(routes)
	t.Cleanup(manager.Close)
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + manager.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	said := &strings.Builder{}
	plan := planOver(t, loadServices(t, c.files), c.running)
	plan.node, plan.knownStats = node, &c.stats
	plan.p.Out, plan.p.Err = said, said
	plan.o.Resolve = resolveNever
	return plan, said
}

func planAndExplain(t *testing.T, plan *stackPlan) {
	t.Helper()
	plan.decideDefaults()
	if err := plan.planServices(t.Context()); err != nil {
		t.Fatal(err)
	}
	plan.explainDefaults()
}

func TestEveryDeployProtectsData(t *testing.T) {
	const volume = "a: {image: 'a:1', volumes: ['data:/data'], deploy: {replicas: 2}}"
	const plain = "a: {image: 'a:1'}"
	const job = "a: {image: 'a:1', volumes: ['data:/data'], deploy: {mode: replicated-job}}"
	on := func(nodes ...string) api.Stats {
		return api.Stats{Volumes: []state.ServiceVolume{{Name: "s_data", Nodes: nodes}}}
	}
	dropped := api.Stats{Paths: []state.NodePath{
		{Kind: state.PathDropped, Path: "/html", Service: "s_a"},
	}}
	changedJob := strings.Replace(job, "a:1", "a:2", 1)
	for name, c := range map[string]struct {
		deployCase
		of *stackdefaults.Default
		// held is a part of the reason, or "" if the service gets the default.
		held string
	}{
		"data on one node": {deployCase{volume, volume, []string{"n1"}, on("n1")}, stackdefaults.SharedVolumes, ""},
		"data on two nodes": {deployCase{volume, volume, nil, on("n1", "n2")}, stackdefaults.SharedVolumes,
			"several nodes"},
		"a writer elsewhere": {
			deployCase{volume, volume, []string{"n1", "n2"}, on("n1")}, stackdefaults.SharedVolumes, "several nodes",
		},
		"no unnamed files": {deployCase{files: plain, running: plain}, stackdefaults.ImageVolumes, ""},
		"files in one task": {deployCase{plain, plain, nil, dropped}, stackdefaults.ImageVolumes,
			"meshswarm cp s_a:/html"},
		"an unchanged job": {deployCase{files: job, running: job}, stackdefaults.SharedVolumes, "would run again"},
		"a changed job":    {deployCase{files: changedJob, running: job}, stackdefaults.SharedVolumes, ""},
	} {
		t.Run(name, func(t *testing.T) {
			plan, said := c.plan(t)
			plan.o.DryRun = true
			planAndExplain(t, plan)
			gets := c.of.In(plan.stack.Services[0].Spec.Labels) != ""
			if gets != (c.held == "") || !strings.Contains(said.String(), c.held) {
				t.Errorf("it gets the default: %t\n%s", gets, said)
			}
			if !plan.safe {
				t.Error("a failure of the deploy would not be undone")
			}
		})
	}
}

func TestAdoptingEndsExceptions(t *testing.T) {
	plan, _ := deployCase{files: "a: {image: 'a:1'}", running: "a: {image: 'a:1'}"}.plan(t)
	plan.o.adopt = true
	planAndExplain(t, plan)

	if record := plan.record(); record.Defaults != stackdefaults.Today || len(record.Exceptions) > 0 {
		t.Errorf("the record is %+v", record)
	}
}

func TestOlderStackNamesWhatItLacks(t *testing.T) {
	const plain, site = "a: {image: 'a:1'}", "a: {image: 'a:1', x-web: 'a.test:80'}"
	for name, c := range map[string]struct {
		files, running string
		record         *state.StackRecord
		dryRun         bool
		want           []string
	}{
		"a deploy":  {files: plain, running: plain, want: []string{"Stack s has older defaults: --dry-run"}},
		"a dry run": {files: plain, running: plain, dryRun: true, want: []string{"peers for s_a: "}},
		"a first site": {files: site, running: plain, dryRun: true,
			want: []string{"add meshswarm.update.order=auto under deploy.labels"}},
		"today's defaults": {files: site, running: plain, record: &state.StackRecord{Defaults: stackdefaults.Today}},
		"a new stack":      {files: site},
	} {
		t.Run(name, func(t *testing.T) {
			plan, said := deployCase{files: c.files, running: c.running}.plan(t)
			plan.o.DryRun = c.dryRun
			if c.record != nil {
				plan.history = []state.Deploy{{Record: c.record}}
			}
			planAndExplain(t, plan)
			for _, want := range c.want {
				if !strings.Contains(said.String(), want) {
					t.Errorf("%q is missing:\n%s", want, said)
				}
			}
			hasOrder := state.AutoOrder(&plan.stack.Services[0].Spec, false)
			if isToday := c.want == nil; hasOrder != isToday || (said.Len() == 0) != isToday {
				t.Errorf("the automatic order: %t\n%s", hasOrder, said)
			}
		})
	}
}
