package control

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// TestDeployModel mixes good and broken versions, overlapping deploys, rollbacks, changes by hand and new leaders.
func TestDeployModel(t *testing.T) {
	seeds, operations := 2, 40
	if os.Getenv("MESHSWARM_TEST_LONG") != "" {
		seeds, operations = 50, 200
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				m := &model{world: newWorld(t), rand: rand.New(rand.NewPCG(seed, 0))}
				m.run(operations)
			})
		})
	}
}

type model struct {
	*world
	rand *rand.Rand
	// edited has the services that were changed by hand, with the number of the newest deploy at that time.
	edited map[string]int
	// listed has the last deploy whose outcome has listed a service. The history may have lost it since.
	listed map[string]int
}

func (m *model) run(operations int) {
	m.edited, m.listed = map[string]int{}, map[string]int{}
	_, err := m.submit("db=pg:1 volume=data; web=app:ok-0 site=a.test:80; worker=app:ok-0")
	m.must(err)
	m.settle()
	stop := m.start(m.watchSite)
	defer stop()
	for i := 1; i <= operations && !m.t.Failed(); i++ {
		m.noteListed()
		switch n := m.rand.IntN(10); {
		case n < 6:
			m.deploy(i)
		case n < 7:
			m.rollBack()
		case n < 8:
			m.edit(i)
		default:
			m.elect()
		}
		if m.rand.IntN(4) > 0 && i < operations {
			m.pass(time.Duration(m.rand.IntN(8000)) * time.Millisecond)
			continue
		}
		m.settle()
		m.check()
	}
	m.checkHooks()
}

func (m *model) pick(choices ...string) string { return choices[m.rand.IntN(len(choices))] }

func (m *model) deploy(version int) {
	image := func(broken ...string) string {
		return fmt.Sprintf("app:%s-%d", m.pick(append(broken, "ok", "ok", "ok", "ok", "ok", "ok")...), version)
	}
	services := fmt.Sprintf("db=pg:%s volume=data; web=%s site=a.test:80 after=db hook=%s; worker=%s %s",
		m.pick("1", "1", "2"), image("error", "missing"), m.pick("1,0", "6,0", "6,0", "3,1"), image("crash"),
		m.pick("", "volume=uploads", "volume=uploads built"))
	if m.rand.IntN(3) == 0 {
		services += "; extra=" + image("crash")
	}
	m.t.Log("deploy ", services)
	_, err := m.submit(services, m.pick("prune", ""))
	m.must(err)
}

func (m *model) rollBack() {
	good := slices.DeleteFunc(m.history(), func(d *state.Deploy) bool { return !deploy.Worked(d) })
	d := good[m.rand.IntN(len(good))]
	plan, err := m.backend.rollbackPlan(m.t.Context(), testStack, d.Number)
	m.must(err)

	r := api.DeployRequest{Restores: d.Number, Safe: true, Prune: true, Stayed: plan.Stayed}
	for _, spec := range plan.Specs {
		r.Listed = append(r.Listed, state.ListedService{Name: spec.Name})
		r.Services = append(r.Services, state.DeployedService{Spec: spec})
	}
	m.t.Log("roll back to ", d.Number)
	_, err = m.backend.submit(testStack, ada, r)
	m.must(err)

	for _, earlier := range d.Services[:len(d.Run.Listed)] {
		name := earlier.Spec.Name
		isNamed := slices.ContainsFunc(plan.Stayed, func(s state.StayedService) bool { return s.Name == name })
		i := slices.IndexFunc(plan.Specs, func(s swarm.ServiceSpec) bool { return s.Name == name })
		if !isNamed && (i < 0 || deploy.Diff(earlier.Spec, plan.Specs[i]) != nil) {
			m.t.Errorf("service %s does not return to deploy %d, and the plan does not say so", name, d.Number)
		}
	}
}

func (m *model) edit(version int) {
	name, history := m.pick("worker", "db"), m.history()
	err := m.byHand(name, func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Env = []string{fmt.Sprint("HAND=", version)}
	})
	m.t.Log("edit ", name, ": ", err)
	m.edited[name] = history[len(history)-1].Number
}

// watchSite fails the test if the site ever lacks a task that works, or has a broken one.
func (m *model) watchSite(ctx context.Context) {
	_ = m.store.Follow(ctx, func(state.View) {}, func(commits []state.Commit) { // it ends with ctx
		for _, c := range commits {
			images := runningImages(c.View, c.View.ServiceByName("web"))
			broken := slices.ContainsFunc(images, func(image string) bool { return !strings.Contains(image, ":ok") })
			if (len(images) == 0 || broken) && !m.t.Failed() {
				m.t.Errorf("at index %d the site is served by %v", c.Index, images)
			}
		}
	})
}

func (m *model) noteListed() {
	for _, d := range m.history() {
		for _, s := range d.Run.Stayed {
			m.listed[s.Name] = max(m.listed[s.Name], d.Number)
		}
		if f := d.Run.Failure; f != nil && !d.Run.Undone {
			for _, step := range f.Left {
				name := step[strings.LastIndexByte(step, ' ')+1:]
				m.listed[name] = max(m.listed[name], d.Number)
			}
		}
	}
}

// check compares the stack at rest with the deploy that its history names as current.
func (m *model) check() {
	history := m.history()
	number := deploy.Current(history)
	current := history[slices.IndexFunc(history, func(d *state.Deploy) bool { return d.Number == number })]
	newest := history[len(history)-1]
	if newest.Outcome == state.DeploySuperseded && len(newest.Run.Stayed) == 0 {
		m.t.Errorf("the newest deploy is %s", newest.Error)
	}
	if newest.Outcome == state.DeployFailed && newest.Restores == 0 && !newest.Run.Undone {
		m.t.Logf("deploy %d is not undone, because %s", newest.Number, newest.Run.Failure.NotUndone)
	}
	m.noteListed()
	listed := func(name string) bool { return m.edited[name] >= current.Number || m.listed[name] >= current.Number }
	services := m.backend.stackView(m.store.View(), testStack).Services
	for _, want := range current.Services {
		name, have := want.Spec.Name, services[want.Spec.Name]
		delete(services, name)
		switch {
		case listed(name):
		case have == nil:
			m.t.Errorf("service %s of deploy %d is missing", name, current.Number)
		default:
			if diff := deploy.Diff(have.Spec, deploy.NextSpec(want.Spec, &have.Spec, nil)); diff != nil {
				m.t.Errorf("service %s differs from deploy %d: %q", name, current.Number, diff)
			}
		}
	}
	for name := range services {
		if !listed(name) {
			m.t.Errorf("service %s is not in deploy %d", name, current.Number)
		}
	}
	if m.t.Failed() {
		m.t.Log(strings.Join(append(m.showHistory(), m.showServices()...), "\n"))
	}
}

func manyServices(n int, spec string) string {
	services := make([]string, n)
	for i := range services {
		services[i] = fmt.Sprintf("s%d=%s", i, spec)
	}
	return strings.Join(services, "; ")
}

// BenchmarkDeploy measures the first deploy and an update of a stack, with simulated nodes. The monitoring period
// would hide the work, so it is a millisecond.
func BenchmarkDeploy(b *testing.B) {
	for _, n := range []int{15, 150} {
		b.Run(fmt.Sprint(n, " services"), func(b *testing.B) {
			w := newWorld(b)
			for b.Loop() {
				for _, image := range []string{"app:1", "app:2"} {
					_, err := w.submit(manyServices(n, image+" monitor=1ms"))
					w.must(err)
					w.settle()
				}
				b.StopTimer()
				if last := w.history()[1]; last.Outcome != state.DeploySucceeded {
					b.Fatal(last.Error)
				}
				for _, s := range w.store.View().Services() {
					w.must(w.backend.RemoveService(s.ID))
				}
				for deadline := time.Now().Add(time.Minute); len(w.store.View().Services()) > 0; {
					if time.Now().After(deadline) {
						b.Fatal("the services are not removed")
					}
					time.Sleep(10 * time.Millisecond)
				}
				b.StartTimer()
			}
			b.ReportMetric(float64(b.Elapsed().Milliseconds())/float64(b.N*n), "ms/service")
		})
	}
}
