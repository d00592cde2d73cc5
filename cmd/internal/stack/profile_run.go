package stack

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/label"
)

// A service of an inactive profile is not in the swarm. `run` creates it without replicas and under a name of its own,
// so that several commands can run at once, and removes it afterwards with all that it has created for it.

// cleanUpTimeout limits that removal.
const cleanUpTimeout = time.Minute

// Profiles implements service.Profiles with the Compose files.
type Profiles struct {
	p *command.Program
	o Options
}

// NewProfiles returns the Profiles for one command.
func NewProfiles(p *command.Program) *Profiles {
	return &Profiles{p: p, o: Options{Resolve: ResolveAlways}}
}

// Flags implements service.Profiles.
func (f *Profiles) Flags() []cli.Flag {
	return append(f.o.sourceFlags(),
		flags.Bool(&f.o.build, "build",
			"Build the image of a service of an inactive profile, even if a registry has it"),
		flags.Bool(&f.o.noBuild, "no-build", "Use the newest build for such a service"),
		flags.Bool(&f.o.auth, "with-registry-auth", "Give the node your login for the registry of such a service"))
}

// Source implements service.Profiles.
func (f *Profiles) Source() compose.Source { return f.o.Source(f.p, "") }

// Create implements service.Profiles.
func (f *Profiles) Create(ctx context.Context, node *client.Client, name string, noDeps bool) (*service.Temporary,
	error) {
	if slices.Contains(f.o.Files, "-") {
		return nil, errors.New("the standard input belongs to the command: name a Compose file")
	}
	inactive, err := f.inactiveServices(ctx, node, name)
	if err != nil {
		return nil, err
	}
	stackName, key := splitServiceName(name, slices.Collect(maps.Keys(inactive)))
	if key == "" {
		return nil, nil
	}
	if stackName == "" {
		if stackName, err = service.NamesHere(f.p, node).In(f.Source()).Stack(ctx); err != nil {
			return nil, err
		}
	}

	f.o.profiles = append(f.o.profiles, inactive[key]...)
	stack, err := f.load(ctx, node, stackName, key)
	if err != nil {
		return nil, err
	}
	if !noDeps {
		if err := checkDependencies(ctx, node, stack, key); err != nil {
			return nil, err
		}
	}
	plan, err := f.plan(ctx, node, stack)
	if err != nil {
		return nil, err
	}
	t := &temporary{plan: plan, p: f.p}
	if err := t.create(ctx); err != nil {
		t.remove(ctx)
		return nil, err
	}
	return &service.Temporary{Service: t.service, Remove: t.remove}, nil
}

// inactiveServices is compose.InactiveServices for the stack that a service's name begins with, or else for the stack
// of the working directory.
func (f *Profiles) inactiveServices(ctx context.Context, node *client.Client, name string) (map[string][]string,
	error) {
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{})
	if err != nil {
		return nil, err
	}

	var stack string
	for _, s := range services {
		if other := s.Spec.Labels[compose.LabelStack]; strings.HasPrefix(name, other+"_") && len(other) > len(stack) {
			stack = other
		}
	}
	if stack == "" {
		stack, _ = service.NamesHere(f.p, node).In(f.Source()).Stack(ctx) // Create reports the error if it matters
	}

	memory := recaller{node: node}
	from := f.o.Source(f.p, stack)
	from.Recall = memory.recall(ctx)

	inactive, err := compose.InactiveServices(ctx, from)
	if err != nil && len(f.o.Files) == 0 {
		return nil, fmt.Errorf("%w: %w", service.ErrNoProject, err)
	}
	return inactive, err // after memory.err, load fails too
}

// splitServiceName finds the stack and the key in the name of a service, which is STACK_KEY or only a key. The longest
// key wins. It returns no key if none fits.
func splitServiceName(name string, keys []string) (stack, key string) {
	for _, k := range keys {
		before, found := strings.CutSuffix("_"+name, "_"+k)
		if found && len(k) > len(key) {
			stack, key = strings.TrimPrefix(before, "_"), k
		}
	}
	return stack, key
}

// load reads the files as a deploy does. Its notes are shown only if they may explain an error.
func (f *Profiles) load(ctx context.Context, node *client.Client, name, key string) (*compose.Stack, error) {
	if err := checkLevel(ctx, node); err != nil {
		return nil, err
	}

	var notes bytes.Buffer
	stack, err := loadProject(ctx, f.printingTo(&notes), node, &f.o, name)
	if err != nil {
		_, _ = notes.WriteTo(f.p.Err) // the error follows on the same stream
		if name == "" {
			err = fmt.Errorf("%w\nnote: `meshswarm run STACK_%s` names the stack", err, key)
		}
		return nil, err
	}
	f.o.chosen = map[string]bool{key: true}
	return stack, nil
}

// printingTo returns a program with other output, because the standard output belongs to the command.
func (f *Profiles) printingTo(w io.Writer) *command.Program {
	return &command.Program{Out: w, Err: w, Host: f.p.Host, Context: f.p.Context, Laptop: f.p.Laptop}
}

// checkDependencies refuses a service whose required dependency is not deployed. Compose would start the dependency,
// and leave it running.
func checkDependencies(ctx context.Context, node *client.Client, stack *compose.Stack, key string) error {
	deployed, err := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(stack.Name)})
	if err != nil {
		return err
	}
	for _, d := range stack.Service(key).After {
		name := stack.Service(d.Service).Spec.Name
		if d.Required && !slices.ContainsFunc(deployed, func(s swarm.Service) bool { return s.Spec.Name == name }) {
			return fmt.Errorf("service %s depends on %s, which is not deployed: run `meshswarm deploy %s %[2]s` "+
				"first, with --profile if it has one, or add --no-deps", key, d.Service, stack.Name)
		}
	}
	return nil
}

// plan builds the chosen service's image, and plans its deploy without other services.
func (f *Profiles) plan(ctx context.Context, node *client.Client, stack *compose.Stack) (*stackPlan, error) {
	progress := f.printingTo(f.p.Err)
	if err := checkBuilds(ctx, f.p, node, stack, &f.o); err != nil {
		return nil, err
	}
	if err := omitSharedAliases(ctx, f.printingTo(io.Discard), node, &f.o); err != nil {
		return nil, err
	}
	if err := buildImages(ctx, progress, node, stack, &f.o); err != nil {
		return nil, err
	}
	f.o.keepChosen(stack)
	stack.Services[0].Spec = forCommands(stack.Services[0].Spec)
	f.o.keepChosen(stack) // without the secrets of its sites
	if err := uploadFiles(ctx, progress, node, stack, &f.o); err != nil {
		return nil, err
	}
	plan, err := planStack(ctx, f.printingTo(io.Discard), node, stack, &f.o)
	if err != nil {
		return nil, err
	}
	if len(plan.have.services) == 0 {
		fmt.Fprintf(f.p.Err, "note: stack %s is not deployed\n", stack.Name)
	}
	return plan, plan.check(ctx)
}

// forCommands returns the spec of a service that exists only for one-off commands.
func forCommands(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec.Name = fmt.Sprintf("%.52s-run-%.6s", spec.Name, strings.ToLower(rand.Text()))
	spec.Mode = swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(0))}}
	spec.EndpointSpec = nil
	if state.OnlyEnablesOptions(spec.Labels) { // the options go
		delete(spec.Labels, state.LabelVolumeBackup)
	}
	state.DropForOneOff(label.Service, spec.Labels)
	delete(spec.TaskTemplate.ContainerSpec.Labels, state.LabelPreStart)
	spec.Labels[state.LabelTemporary] = "true"
	return spec
}

// temporary is what has been created for a command.
type temporary struct {
	p       *command.Program
	plan    *stackPlan
	service swarm.Service
	made    []planStep
}

func (t *temporary) create(ctx context.Context) error {
	plan := t.plan
	for _, step := range plan.steps {
		if step.run == nil || step.do != doCreate {
			continue
		}
		if err := step.run(ctx); err != nil {
			return fmt.Errorf("create %s %s: %w", step.kind, step.name, err)
		}
		t.made = append(t.made, step)
	}
	spec := plan.stack.Services[0].Spec
	plan.fillIDs(spec.TaskTemplate.ContainerSpec)
	login, err := plan.o.loginFor(spec.TaskTemplate.ContainerSpec.Image)
	if err != nil {
		return err
	}
	made, err := plan.node.ServiceCreate(ctx, spec, swarm.ServiceCreateOptions{EncodedRegistryAuth: login})
	t.service = swarm.Service{ID: made.ID, Spec: spec}
	t.p.Warn(made.Warnings)
	return err
}

// remove removes everything that was created except volumes, even after Ctrl-C. What another command has begun to use
// meanwhile stays.
func (t *temporary) remove(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	node := t.plan.node
	report := func(kind, name string, err error) {
		if err != nil && !errdefs.IsNotFound(err) {
			fmt.Fprintf(t.p.Err, "warning: %s %s stays: %v\n", kind, name, err)
		}
	}
	if t.service.ID != "" {
		report("service", t.service.Spec.Name, node.ServiceRemove(ctx, t.service.ID))
	}
	for _, step := range t.made {
		for _, k := range stackContents {
			if step.kind == k.Name {
				report(step.kind, step.name, k.Remove(ctx, node, t.plan.ids[k.Name+" "+step.name]))
			}
		}
		if step.kind == "network" {
			report(step.kind, step.name, t.removeNetwork(ctx, step.name))
		}
	}
}

func (t *temporary) removeNetwork(ctx context.Context, name string) error {
	node := t.plan.node
	n, err := node.NetworkInspect(ctx, name, network.InspectOptions{Scope: "swarm"})
	if err != nil {
		return err
	}
	others, err := node.ServiceList(ctx, swarm.ServiceListOptions{})
	if err != nil {
		return err
	}
	for _, s := range others {
		if slices.Contains(references(&s.Spec), "network "+n.ID) {
			return nil
		}
	}
	return removeFreeNetwork(ctx, node, n.ID)
}
