package chaos

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// laptop has a checkout, and access to a swarm of two nodes. Some of its deploys are meant to crash.
type laptop struct {
	*lab.Lab
	t       *testing.T
	node    *client.Client
	access  string
	project *checkout
}

func newLaptop(t *testing.T) *laptop {
	l := &laptop{t: t, access: filepath.Join(t.TempDir(), "ada.access"), project: newCheckout(t)}
	l.Lab = lab.NewOn(t, "", 2, 1)
	lab.ExpectProblem(t, health.CodeTaskFailed)
	l.node = lab.Connect(t, l.Socket(1))
	l.On(t, 1, "access", "add", "--role", "admin", "--output", l.access, "ada")
	return l
}

// run runs a command in the checkout, and reports whether it has exited with 0.
func (l *laptop) run(args ...string) (output string, succeeded bool) {
	ctx, cancel := context.WithTimeout(l.t.Context(), 10*time.Minute)
	defer cancel()

	cmd := l.project.command(ctx, append([]string{l.Binary, "-H", l.access}, args...)...)
	began := time.Now()
	out, err := cmd.CombinedOutput()
	l.t.Logf("%s: %v after %.1f s\n%s", strings.Join(args, " "), cmd.ProcessState, time.Since(began).Seconds(), out)
	check(l.t, ctx.Err())
	return string(out), err == nil
}

func (l *laptop) must(args ...string) (output string) {
	l.t.Helper()
	output, succeeded := l.run(args...)
	if !succeeded {
		l.t.Fatalf("`%s` has failed, although nothing stands in its way", strings.Join(args, " "))
	}
	return output
}

// specs returns the specs of all services, by name.
func (l *laptop) specs() map[string]swarm.ServiceSpec {
	services, err := l.node.ServiceList(l.t.Context(), swarm.ServiceListOptions{})
	check(l.t, err)

	all := map[string]swarm.ServiceSpec{}
	for _, s := range services {
		all[s.Spec.Name] = s.Spec
	}
	return all
}

// checkSpecs fails the test unless some services have their earlier specs.
func (l *laptop) checkSpecs(when string, earlier map[string]swarm.ServiceSpec) {
	l.t.Helper()
	present := l.specs()
	for name, want := range earlier {
		if diff := cmp.Diff(want, present[name]); diff != "" {
			l.t.Fatalf("%s, %s has another spec (-earlier +now):\n%s", when, name, diff)
		}
	}
}
