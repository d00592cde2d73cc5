package control

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// awaitVerdict asks for verdicts until one has an outcome, and describes that.
func (w *world) awaitVerdict(service string, change api.AwaitedChange) (lines []string) {
	for began := time.Now(); time.Since(began) < time.Hour; w.pass(200 * time.Millisecond) {
		v, err := w.backend.verdictOn(w.store.View(), service, change)
		w.must(err)
		change.Since = v.Since
		if !v.Ready && v.Failure == nil {
			continue
		}

		outcome := fmt.Sprintf("ready with %d out of %d", v.Running, v.Wanted)
		if f := v.Failure; f != nil {
			outcome = string(f.Kind) + ": " + f.Message
		}
		const unit = 5 * time.Second
		return append(v.Warnings, fmt.Sprintf("within %s, %s", time.Since(began).Truncate(unit)+unit, outcome))
	}
	return []string{"no outcome"}
}

// edit gives a service the spec that parseServices reads, and creates it if necessary.
func (w *world) edit(service string) error {
	r, err := parseServices(service)
	w.must(err)

	spec := r.Services[0].Spec
	if w.store.View().ServiceByName(spec.Name) == nil {
		_, err := w.backend.CreateService(spec, "", false)
		return err
	}
	return w.byHand(spec.Name, func(s *swarm.ServiceSpec) { *s = spec })
}

func (w *world) rollBackByHand(name string) error {
	s, err := w.backend.GetService(name, false)
	w.must(err)

	options := swarm.ServiceUpdateOptions{Rollback: rollbackPrevious}
	_, err = w.backend.UpdateService(s.ID, s.Version.Index, s.Spec, options, false)
	return err
}

func TestVerdictOnSupersededChange(t *testing.T) {
	for command, want := range map[string]string{
		"set web app:2":       "service web was changed again before",
		"scale web 0":         "service web was scaled to 0 before",
		"stop":                "service web was stopped with its stack before",
		"unlabel web nothing": "ready with 1 out of 1",
	} {
		bubbletest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.must(w.edit("web=app:1"))
			change := api.AwaitedChange{Kind: api.AfterUpdate, Replicas: new(uint64(1))}
			first, err := w.backend.verdictOn(w.store.View(), "web", change)
			w.must(err)

			w.command(command)
			change.Since, change.SpecVersion = first.Since, first.SpecVersion
			if got := w.awaitVerdict("web", change); !strings.Contains(got[0], want) {
				t.Errorf("after %q: %q, want %q", command, got, want)
			}
		})
	}
}

func TestVerdictOnRebalance(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.command("deploy: web=app:1 action=rollback")
		w.command("set web app:crash")
		w.pass(time.Minute)

		s := w.store.View().ServiceByName("web").Clone()
		s.Rebalance = &state.Rebalance{Requested: time.Now()}
		for _, task := range w.store.View().TasksByService(s.ID) {
			if task.ShouldRun() {
				s.Rebalance.Tasks = append(s.Rebalance.Tasks, task.ID)
			}
		}
		w.must(w.propose(updateOp(s)))

		got := w.awaitVerdict("web", api.AwaitedChange{Kind: api.AfterRebalance})
		if want := "within 10s, ready with 1 out of 1"; got[0] != want {
			t.Errorf("after an earlier rollback: %q, want %q", got, want)
		}
	})
}

func TestVerdictRefusesBadParameters(t *testing.T) {
	for _, name := range []string{api.ParamChange, api.ParamChangedAt, api.ParamSpecVersion, api.ParamReplicas} {
		_, err := parseAwaitedChange(url.Values{name: {"-1"}})
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s=-1: %v, want an error that names the parameter", name, err)
		}
	}
}
