package apiserver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
)

// measured is a StatsSource of which only Stats may be called.
type measured struct{ StatsSource }

func (measured) Stats() api.Stats { return api.Stats{Time: time.Now()} }

func TestWebhooks(t *testing.T) {
	fc := newFakeCluster(t)
	s, c := start(t, Config{
		Node: managerNode(fc), Member: memberWith(Member{Stats: func() StatsSource { return measured{} }}),
	})
	own := api.New(c)
	add := func(name, address string) error {
		_, err := own.CreateWebhook(t.Context(), api.WebhookSpec{Name: name, URL: address, Type: state.WebhookJSON})
		return err
	}
	const address = "https://example.com/token"
	refused := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	refused(add("ops", "token"), "does not begin with")
	for i := range state.MaxWebhooks {
		if err := add(fmt.Sprint("ops", i), address); err != nil {
			t.Fatal(err)
		}
	}
	refused(add("ops0", address), "already")
	refused(add("more", address), "limit")
	refused(own.RemoveWebhook(t.Context(), "more"), "there is no webhook more")
	for _, path := range []string{api.RouteWebhooks.Path, api.RouteStats.Path, "/swarm"} {
		if code, _, text := raw(t, socketOf(c), "GET", path, ""); code != 200 || strings.Contains(text, "example.com") {
			t.Errorf("%s: %d %s", path, code, text)
		}
	}

	// The leader finds the problems that a client finds.
	cluster := fc.store.View().Cluster().Clone()
	cluster.Webhooks[0].Failure = "it answers 404"
	fc.change(t, cluster)
	addTask(t, fc, create(t, c, spec("web")), "task1", 1, swarm.TaskStateFailed, swarm.TaskStateShutdown)
	theirs, err1 := health.Read(t.Context(), c, own, nil)
	ours, err2 := SwarmReader(s)(t.Context())
	want := theirs.Problems(time.Now())
	diff := cmp.Diff(want, ours.Problems(time.Now()), cmp.AllowUnexported(health.Problem{}))
	if err1 != nil || err2 != nil || diff != "" || len(want) != 2 {
		t.Errorf("%v, %v: the problems are %v\n%s", err1, err2, want, diff)
	}
}

func TestWebhookTestIsRecorded(t *testing.T) {
	fc, outcomes := newFakeCluster(t), make(chan error, 1)
	_, c := start(t, Config{Node: managerNode(fc), Member: memberWith(Member{
		TestWebhook: func(context.Context, state.View, state.Webhook) error { return <-outcomes },
	})})
	own := api.New(c)
	spec := api.WebhookSpec{Name: "ops", URL: "https://example.com/token", Type: state.WebhookJSON}
	if _, err := own.CreateWebhook(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		outcome error
		want    string
	}{{errors.New("it answers 500"), "it answers 500"}, {nil, ""}} {
		outcomes <- step.outcome
		if err := own.TestWebhook(t.Context(), "ops"); (err == nil) != (step.outcome == nil) {
			t.Errorf("the test returns %v, want %v", err, step.outcome)
		}
		if all, err := own.Webhooks(t.Context()); err != nil || all[0].Failure != step.want {
			t.Errorf("%+v, %v: want the failure %q", all, err, step.want)
		}
	}
}

func TestSecretVariablesRefused(t *testing.T) {
	_, c := startManager(t)
	made, err := c.SecretCreate(t.Context(), secretSpec("binary", "a\x00b"))
	if err != nil {
		t.Fatal(err)
	}
	refused := func(label, want string) {
		t.Helper()
		_, err := c.ServiceCreate(t.Context(), spec("web", func(s *swarm.ServiceSpec) {
			s.Labels = map[string]string{state.LabelSecretEnv: label}
			s.TaskTemplate.ContainerSpec.Env = []string{"SET=1"}
			s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{
				{SecretID: made.ID, SecretName: "binary", File: &swarm.SecretReferenceFileTarget{Name: "file"}},
			}
		}), swarm.ServiceCreateOptions{})
		wantError(t, err, cerrdefs.IsInvalidArgument, want)
	}
	refused("A=file", "NUL")
	refused("A=binary", "NUL")
	refused("A=other", "a secret that the service does not have")
	refused("SET=file", "has a value and a secret")
	refused("A=file,A=file", "twice")
	refused("A B=file", "not the name of a variable")
}

// BenchmarkLook is what the leader of 1,000 nodes with 10,000 tasks spends on one look for problems.
func BenchmarkLook(b *testing.B) {
	fc := &fakeCluster{store: state.New(), leader: testNode, self: testNode}
	put := func(o state.Object) {
		batch := state.Batch{Ops: []state.Op{{Action: state.Create, Object: o}}}
		if _, err := fc.Propose(b.Context(), batch); err != nil {
			b.Fatal(err)
		}
	}
	put(&state.Cluster{ID: "swarmid"})
	for i := range 1000 {
		put(testNodeObject(fmt.Sprint("node", i), fmt.Sprint("node", i), swarm.NodeRoleWorker))
	}
	for i := range 100 {
		s := &state.Service{ID: fmt.Sprint("service", i), Spec: spec(fmt.Sprint("web", i)), SpecVersion: 1}
		s.Spec.Mode = swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(100))}}
		put(s)
		put(s.Revision())
		for slot := range 100 {
			put(&state.Task{ID: fmt.Sprint("task", i, "-", slot), ServiceID: s.ID, SpecVersion: 1, Slot: slot + 1,
				NodeID: fmt.Sprint("node", i%10*100+slot), DesiredState: swarm.TaskStateRunning,
				Status: swarm.TaskStatus{State: swarm.TaskStateRunning}})
		}
	}
	engine, err := client.NewClientWithOpts(client.WithHost("unix://" + b.TempDir() + "/none"))
	if err != nil {
		b.Fatal(err)
	}
	s, err := New(Config{Socket: "unused", Node: managerNode(fc), Engine: engine,
		Member: memberWith(Member{Stats: func() StatsSource { return measured{} }})})
	if err != nil {
		b.Fatal(err)
	}
	var running sync.WaitGroup
	b.Cleanup(running.Wait)
	running.Go(func() { s.eventBuffer.Run(b.Context()) }) // requests wait for it
	for b.ReportAllocs(); b.Loop(); {
		all, err := SwarmReader(s)(b.Context())
		if problems := all.Problems(time.Now()); err != nil || len(all.Tasks) != 10000 || len(problems) > 0 {
			b.Fatal(err, len(all.Tasks), problems)
		}
	}
}
