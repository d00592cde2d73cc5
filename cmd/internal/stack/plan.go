package stack

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// The kinds of steps.
const (
	doCreate = "create"
	doUpdate = "update"
	doRemove = "remove"
	doMove   = "move"
	doKeep   = "keep"
)

// planStep is one change of the swarm, or says that an object stays as it is.
type planStep struct {
	do, kind, name string
	why            string // what changes, or the reason
	// await, if set, returns when the step may be made. A step may consist of that alone.
	await, run func(context.Context) error
	// change is the request that run makes, so that the managers can validate it before; nil if they do not have to.
	change func() (ownapi.Change, error)
}

// stackPlan has the steps of a deploy, in order. Making a plan changes nothing.
type stackPlan struct {
	p     *command.Program
	node  *client.Client
	o     *Options
	stack *compose.Stack
	have  *stackState

	steps []planStep
	// removed are the services that the plan removes, and whyRemoved the reason.
	removed    []swarm.Service
	whyRemoved string
	stackHistory
	// current has the version of each secret and config that services get: its key is "secret NAME" or "config NAME"
	// with the name in the files, the value is the version's name. ids has the versions' IDs by "secret VERSION",
	// including those of versions that a step has just created.
	current, ids map[string]string
	// registry caches the answers about tags by image. unanswered has the reasons that the user has not been told yet,
	// and local lists those of their images for which a service has no digest.
	registry   map[string]*service.Tag
	unanswered map[string]string
	local      []string
}

func newPlan(p *command.Program, node *client.Client, stack *compose.Stack, o *Options) *stackPlan {
	return &stackPlan{
		p: p, node: node, o: o, stack: stack, unanswered: map[string]string{},
		current: map[string]string{}, ids: map[string]string{}, registry: map[string]*service.Tag{},
	}
}

func planStack(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack,
	o *Options) (_ *stackPlan, err error) {
	plan := newPlan(p, node, stack, o)
	if plan.have, err = readStack(ctx, node, stack.Name); err != nil {
		return nil, err
	}
	for _, s := range plan.have.sortedServices() {
		if o.Prune && plan.service(s.Spec.Name) == nil {
			plan.removed, plan.whyRemoved = append(plan.removed, s), "it is not in the files"
		}
	}
	for _, step := range []func(context.Context) error{plan.readHistory, plan.planNetworks, plan.planContents,
		plan.planVolumes, plan.planServices, plan.checkNetworkRoom} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	plan.removeLeftovers()
	plan.noteUnresolved()
	return plan, nil
}

func (plan *stackPlan) add(s planStep) { plan.steps = append(plan.steps, s) }

// service returns the service with a name in the files, or nil.
func (plan *stackPlan) service(name string) *compose.Service {
	if i := slices.IndexFunc(plan.stack.Services, func(s compose.Service) bool { return s.Spec.Name == name }); i >= 0 {
		return &plan.stack.Services[i]
	}
	return nil
}

func (plan *stackPlan) removes(service string) bool {
	return slices.ContainsFunc(plan.removed, func(s swarm.Service) bool { return s.Spec.Name == service })
}

// planNetworks checks external networks and creates missing ones. Existing networks are not changed, as with Docker.
func (plan *stackPlan) planNetworks(ctx context.Context) error {
	for _, n := range plan.stack.Networks {
		have, there := plan.have.networks[n.Name]
		switch {
		case n.External && !container.NetworkMode(n.Name).IsUserDefined():
		case n.External && !there:
			if err := plan.externalNetwork(ctx, n.Name); err != nil {
				return err
			}
		case n.External:
		case there:
			plan.add(planStep{do: doKeep, kind: "network", name: n.Name, why: networkDrift(n.Options, have)})
		default:
			plan.add(planStep{do: doCreate, kind: "network", name: n.Name, change: changeTo(networkRequest(n)),
				run: func(ctx context.Context) error {
					_, err := plan.node.NetworkCreate(ctx, n.Name, n.Options)
					return err
				}})
		}
	}
	return nil
}

// externalNetwork returns the reason why an external network is not in the list of the swarm's networks.
func (plan *stackPlan) externalNetwork(ctx context.Context, name string) error {
	n, err := plan.node.NetworkInspect(ctx, name, network.InspectOptions{})
	switch {
	// the node also finds objects by the beginning of their IDs
	case errdefs.IsNotFound(err), err == nil && n.Name != name && n.ID != name:
		return fmt.Errorf("network %q is declared as external, but could not be found: create it with `meshswarm "+
			"network create %s`", name, name)
	case err != nil:
		return err
	case n.Scope != "swarm":
		return fmt.Errorf("network %q is declared as external, but it is not in the right scope: %q instead of "+
			"\"swarm\". Stop the containers in it (`docker compose down`), then run `docker network rm %[1]s` on the "+
			"node, and `meshswarm network create %[1]s`", name, n.Scope)
	case n.ID == name:
		return nil
	}
	return fmt.Errorf("network %q is declared as external, but it belongs to Docker's swarm: create one for this "+
		"swarm with `meshswarm network create %[1]s`", name)
}

// networkDrift says how an existing network differs from the files. It cannot be changed while services use it.
func networkDrift(want network.CreateOptions, have network.Summary) string {
	var differs []string
	if want.Internal != have.Internal {
		differs = append(differs, "internal")
	}
	if want.Attachable != have.Attachable {
		differs = append(differs, "attachable")
	}
	if want.IPAM != nil {
		for _, c := range want.IPAM.Config {
			if c.Subnet != "" && !slices.ContainsFunc(have.IPAM.Config,
				func(h network.IPAMConfig) bool { return h.Subnet == c.Subnet }) {
				differs = append(differs, "subnet")
			}
		}
	}
	if len(differs) == 0 {
		return ""
	}
	return fmt.Sprintf("it stays as it is, although the files differ in %s: remove the stack first to change a network",
		strings.Join(differs, " and "))
}

// planContents finds the version of each secret and config that has the content in the files, or creates one. Content
// cannot be changed, so services get a new version, in a rolling update.
func (plan *stackPlan) planContents(ctx context.Context) error {
	for _, s := range plan.stack.Secrets {
		if err := plan.planContent(ctx, &stackSecrets, s.External, s.Spec); err != nil {
			return err
		}
	}
	for _, c := range plan.stack.Configs {
		if err := plan.planContent(ctx, &stackConfigs, c.External, swarm.SecretSpec{
			Annotations: c.Spec.Annotations,
			Data:        c.Spec.Data,
			Templating:  c.Spec.Templating,
		}); err != nil {
			return err
		}
	}
	return nil
}

func (plan *stackPlan) planContent(ctx context.Context, k *stackContent, external bool, want swarm.SecretSpec) error {
	list := *k.listIn(plan.have)
	key := k.Name + " " + want.Name
	if external {
		have, err := named(list, want.Name)
		if err != nil {
			return fmt.Errorf("%s %q is declared as external, but could not be found: create it with `meshswarm %s "+
				"create %s FILE`", k.Name, want.Name, k.Name, want.Name)
		}
		plan.current[key], plan.ids[key] = have.Spec.Name, have.ID
		return nil
	}
	known := versions(list, want.Name)
	for _, have := range known {
		same, err := k.same(ctx, plan.node, have, want.Data)
		if err != nil {
			return fmt.Errorf("%s %s: %w", k.Name, have.Spec.Name, err)
		}
		if same && command.DriverName(have.Spec.Templating) == command.DriverName(want.Templating) &&
			command.DriverName(have.Spec.Driver) == command.DriverName(want.Driver) {
			plan.current[key], plan.ids[k.Name+" "+have.Spec.Name] = have.Spec.Name, have.ID
			plan.keepContent(k, have, want)
			return nil
		}
	}
	step := planStep{do: doCreate, kind: k.Name, name: want.Name}
	if len(known) > 0 {
		suffix := k.suffix(want)
		if plan.o.DryRun && k == &stackSecrets {
			suffix = "new" // the deploy will generate one
		}
		step.name = versionPrefix(want.Name) + suffix
		step.why = "the content of " + want.Name + " has changed"
		want.Labels = withLabel(want.Labels, state.LabelVersionOf, want.Name)
		want.Name = step.name
	}
	plan.current[key] = want.Name
	step.change = changeTo(withoutContent(want))
	step.run = func(ctx context.Context) error {
		id, err := k.Create(ctx, plan.node, want)
		plan.ids[k.Name+" "+want.Name] = id
		return err
	}
	plan.add(step)
	return nil
}

// keepContent keeps a version, and updates only its labels.
func (plan *stackPlan) keepContent(k *stackContent, have swarm.Secret, want swarm.SecretSpec) {
	if base := have.Spec.Labels[state.LabelVersionOf]; base != "" {
		want.Labels = withLabel(want.Labels, state.LabelVersionOf, base)
	}
	want.Name = have.Spec.Name
	if sameLabels(have.Spec.Labels, want.Labels) {
		plan.add(planStep{do: doKeep, kind: k.Name, name: have.Spec.Name})
		return
	}
	plan.add(planStep{do: doUpdate, kind: k.Name, name: have.Spec.Name, why: "Labels",
		run: func(ctx context.Context) error {
			return k.update(ctx, plan.node, have, want)
		}})
}

// suffix distinguishes versions. For a config it is a hash of the content. For a secret it is random, because the hash
// of a short password is nearly as good as the password.
func (k *stackContent) suffix(want swarm.SecretSpec) string {
	hash := sha256.Sum256(append([]byte(command.DriverName(want.Templating)+"\x00"), want.Data...))
	if k == &stackSecrets {
		rand.Read(hash[:])
	}
	return hex.EncodeToString(hash[:suffixLength/2])
}

const suffixLength = 10

// versionPrefix begins the names of the later versions of a secret or config. Names may have 64 characters.
func versionPrefix(base string) string { return fmt.Sprintf("%.53s-", base) }

// isVersionOf reports whether a name belongs to a version of base, even if that version is gone.
func isVersionOf(name, base string) bool {
	suffix, later := strings.CutPrefix(name, versionPrefix(base))
	return name == base || later && len(suffix) == suffixLength
}

func withLabel(labels map[string]string, key, value string) map[string]string {
	out := map[string]string{key: value}
	for k, v := range labels {
		if k != key {
			out[k] = v
		}
	}
	return out
}

func sameLabels(a, b map[string]string) bool {
	for k, v := range a {
		if w, there := b[k]; !there || w != v {
			return false
		}
	}
	return len(a) == len(b)
}

// removeLeftovers removes versions that no service uses, and that none would use after a rollback of a service or the
// stack. With --prune it also removes secrets and configs that are no longer in the files.
func (plan *stackPlan) removeLeftovers() {
	used := plan.have.used(func(service string) string {
		if step := plan.stepOf(service); step != nil {
			return step.do
		}
		return doKeep
	})
	for _, k := range stackContents {
		for _, c := range *k.listIn(plan.have) {
			current, declared := plan.current[k.Name+" "+baseName(c)]
			why := "this version is no longer used"
			if !declared {
				why = "it is not in the files"
			}
			declared = declared || c.Spec.Labels[state.LabelProjectPath] != "" // the files never declare those
			switch {
			case c.Spec.Labels[compose.LabelStack] != plan.stack.Name, used[c.ID], declared && current == c.Spec.Name,
				!declared && !plan.o.Prune, declared && plan.inHistory(k, c.Spec.Name):
				continue
			case plan.inHistory(k, c.Spec.Name):
				plan.add(planStep{do: doKeep, kind: k.Name, name: c.Spec.Name, why: fmt.Sprintf("it stays while a "+
					"rollback of the stack could need it; `meshswarm %s rm %s` removes it now", k.Name, c.Spec.Name)})
				continue
			}
			plan.add(planStep{
				do:   doRemove,
				kind: k.Name,
				name: c.Spec.Name,
				why:  why,
				run:  func(ctx context.Context) error { return k.Remove(ctx, plan.node, c.ID) },
			})
		}
	}
}

var errModeChange = errors.New("the mode of a service cannot be changed")
