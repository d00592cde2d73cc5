package facts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

type describes func() (swarm.NodeDescription, error)

func (d describes) Describe(context.Context) (swarm.NodeDescription, error) { return d() }

func (d describes) DataVolumes(context.Context) ([]state.Volume, error) { return nil, nil }

func (d describes) DataPaths(context.Context) ([]state.DataPath, error) { return nil, nil }

func (d describes) BindSource(context.Context, string) (state.BindSource, error) { return "", nil }

func (d describes) VolumesDir() string { return "" }

// The first facts of a session are those of the first look: the leader moves the tasks of a node that has lost what
// they need.
func TestFirstFacts(t *testing.T) {
	s, err := config.NewSettings(config.Config{
		DataDir: "/d", Socket: "/s",
		Hostname: "h", ListenAddr: "127.0.0.1", Labels: map[string]string{"a": "b"},
		GenericResources: []swarm.GenericResource{gpus(2)},
	})
	if err != nil {
		t.Fatal(err)
	}
	want := swarm.NodeDescription{
		Hostname: "h", Resources: swarm.Resources{NanoCPUs: 1e9, GenericResources: []swarm.GenericResource{gpus(2)}},
	}
	want.Engine.Labels = map[string]string{"a": "b"}
	for name, c := range map[string]struct {
		sees error
		want swarm.NodeDescription
	}{
		"engine answers": {nil, want},
		"engine is away": {errors.New("no engine"), swarm.NodeDescription{Hostname: "h"}},
	} {
		t.Run(name, func(t *testing.T) {
			changes, asked := make(chan struct{}, 1), make(chan struct{})
			f := newFacts(Config{
				Settings: s,
				Engine: describes(func() (swarm.NodeDescription, error) {
					<-asked
					return swarm.NodeDescription{Hostname: "h", Resources: swarm.Resources{NanoCPUs: 1e9}}, c.sees
				}),
				Trusts:  func() []string { return nil },
				Changed: func() { changes <- struct{}{} },
			})
			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan error)
			go func() { ended <- f.Run(ctx) }()
			facts := make(chan dispatch.Facts)
			go func() { facts <- f.Get() }()
			close(asked)
			state.SetProgram(&c.want, state.Program{Level: state.Level})
			got := <-facts
			if d := cmp.Diff(c.want, got.Description); d != "" {
				t.Error(d)
			}
			if want, err := hostnet.Prefixes(); err != nil || !slices.Equal(got.HostPrefixes, want) {
				t.Errorf("the host's networks are %v, want %v, %v", got.HostPrefixes, want, err)
			}
			stop()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}

// A node that can start no container says so until it can. It does not give up the tasks that run.
func TestStartErrorIsReported(t *testing.T) {
	s, err := config.NewSettings(config.Config{
		DataDir: "/d", Socket: "/s", Hostname: "h", ListenAddr: "127.0.0.1",
	})
	if err != nil {
		t.Fatal(err)
	}
	var why string
	f := newFacts(Config{
		Settings:   s,
		Engine:     describes(func() (swarm.NodeDescription, error) { return swarm.NodeDescription{}, nil }),
		StartError: func() string { return why },
		Trusts:     func() []string { return nil },
	})
	close(f.looked)
	for _, why = range []string{"forbidden", ""} {
		f.look(t.Context())
		if got := f.Get(); got.StartError != why || got.Leaving || got.EngineError != "" {
			t.Errorf("with %q: %+v", why, got)
		}
	}
}

func TestNameAndPortsAreReadAgain(t *testing.T) {
	for flag, want := range map[string]string{"": "renamed", "given": "given"} {
		flags := config.Flags{Hostname: flag, ListenAddr: "127.0.0.1"}
		s, err := config.NewSettings(config.Config{DataDir: "/d", Socket: "/s", Flags: flags})
		if err != nil {
			t.Fatal(err)
		}
		f := newFacts(Config{Settings: s, Trusts: func() []string { return nil }})
		close(f.looked)
		if f.glance(s.Name(), hostnet.MinPort()) {
			t.Error("a change where there is none")
		}
		if !f.glance(want, 81) || f.Get().Description.Hostname != want || f.Get().MinPort != 81 {
			t.Errorf("--hostname %q: %+v", flag, f.Get())
		}
	}
}

// The node's flags take precedence over its engine's list of a kind of resource.
func TestMergeResources(t *testing.T) {
	got := mergeResources([]swarm.GenericResource{gpus(4)},
		[]swarm.GenericResource{device("GPU", "a"), device("FPGA", "x"), device("FPGA", "y")})
	if d := cmp.Diff([]swarm.GenericResource{gpus(4), device("FPGA", "x"), device("FPGA", "y")}, got); d != "" {
		t.Error(d)
	}
}

func gpus(n int64) swarm.GenericResource {
	return swarm.GenericResource{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: "GPU", Value: n}}
}

func device(kind, name string) swarm.GenericResource {
	return swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: kind, Value: name}}
}

// newFacts is New for a node that is not on trial, and whose containers can start unless c says otherwise.
func newFacts(c Config) *Facts {
	c.Level = func() int { return state.Level }
	c.HasSets = func() bool { return false }
	if c.StartError == nil {
		c.StartError = func() string { return "" }
	}
	return New(c)
}

// The leader ends the session of a node that reports thousands of errors.
func TestPortErrorsAreBounded(t *testing.T) {
	errs := map[string]string{}
	for port := 50000; port < 60000; port++ {
		errs[fmt.Sprint("udp/", port)] = "too many open files"
	}
	f := newFacts(Config{Changed: func() {}})
	f.SetPorts(errs, nil)
	if got := f.Ports(); len(got) > 200 || portrange.Count(got) != len(errs) {
		t.Errorf("%d entries stand for %d ports", len(got), portrange.Count(got))
	}
}
