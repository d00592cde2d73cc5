package stack

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// planContents finds the version of each secret and config that has the content in the files, or creates one. Content
// cannot be changed, so services get a new version, in a rolling update.
func (plan *stackPlan) planContents(ctx context.Context) error {
	for _, s := range plan.stack.Secrets {
		if err := plan.planContent(ctx, &stackSecrets, s.External, s.Spec); err != nil {
			return err
		}
	}
	for _, c := range plan.stack.Configs {
		spec := swarm.SecretSpec{Annotations: c.Spec.Annotations, Data: c.Spec.Data, Templating: c.Spec.Templating}
		if err := plan.planContent(ctx, &stackConfigs, c.External, spec); err != nil {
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
	if isPlanned, err := plan.planRotated(ctx, k, known, want); err != nil || isPlanned {
		return err
	}

	// The present version comes first, because a retired one may have the same content.
	if present, exists := plan.presentVersion(known); exists {
		known = slices.DeleteFunc(known, func(c swarm.Secret) bool { return c.ID == present.ID })
		known = slices.Insert(known, 0, present)
	}
	for _, have := range known {
		same, err := k.same(ctx, plan.node, have, want.Data)
		if err != nil {
			return fmt.Errorf("%s %s: %w", k.Name, have.Spec.Name, err)
		}
		if same && sameDrivers(have.Spec, want) {
			plan.keepContent(k, have, want)
			return nil
		}
	}
	step := planStep{do: doCreate, kind: k.Name, name: want.Name, path: want.Labels[state.LabelProjectPath]}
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
		id, err := plan.createContent(ctx, k, want)
		plan.ids[k.Name+" "+want.Name] = id
		return err
	}
	plan.add(step)
	return nil
}

func sameDrivers(a, b swarm.SecretSpec) bool {
	return command.DriverName(a.Templating) == command.DriverName(b.Templating) &&
		command.DriverName(a.Driver) == command.DriverName(b.Driver)
}

// createContent creates a secret or config, unless another deploy of the stack has just created the same one.
func (plan *stackPlan) createContent(ctx context.Context, k *stackContent, want swarm.SecretSpec) (id string, _ error) {
	id, refusal := k.Create(ctx, plan.node, want)
	if !errdefs.IsConflict(refusal) {
		return id, refusal
	}
	list, err := k.List(ctx, plan.node, ofStack(plan.stack.Name))
	if err != nil {
		return "", refusal
	}
	have, err := named(list, want.Name)
	if err != nil {
		return "", refusal
	}
	if same, err := k.same(ctx, plan.node, have, want.Data); err != nil || !same {
		return "", refusal
	}
	return have.ID, nil
}

// keepContent keeps a version, and updates only its labels.
func (plan *stackPlan) keepContent(k *stackContent, have swarm.Secret, want swarm.SecretSpec) {
	plan.current[k.Name+" "+want.Name] = have.Spec.Name
	plan.ids[k.Name+" "+have.Spec.Name] = have.ID

	if base := have.Spec.Labels[state.LabelVersionOf]; base != "" {
		want.Labels = withLabel(want.Labels, state.LabelVersionOf, base)
	}
	want.Name = have.Spec.Name
	step := planStep{do: doKeep, kind: k.Name, name: have.Spec.Name, path: want.Labels[state.LabelProjectPath]}
	if !maps.Equal(have.Spec.Labels, want.Labels) {
		step.do, step.why = doUpdate, "Labels"
		step.run = func(ctx context.Context) error { return k.update(ctx, plan.node, have, want) }
	}
	plan.add(step)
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
	return name == base || (later && len(suffix) == suffixLength)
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
			if c.Spec.Labels[compose.LabelStack] != plan.stack.Name || used[c.ID] {
				continue
			}
			current, declared := plan.current[k.Name+" "+baseName(c)]
			why := "this version is no longer used"
			if !declared {
				why = "it is not in the files"
			}
			declared = declared || c.Spec.Labels[state.LabelProjectPath] != "" // sent paths are never declared
			switch {
			case declared && (current == c.Spec.Name || plan.inHistory(k, c.Spec.Name)):
				continue
			case !declared && !plan.o.Prune:
				continue
			case plan.inHistory(k, c.Spec.Name):
				plan.add(planStep{do: doKeep, kind: k.Name, name: c.Spec.Name, why: fmt.Sprintf("it stays while a "+
					"rollback of the stack could need it; `meshswarm %s rm %s` removes it now", k.Name, c.Spec.Name)})
				continue
			}
			plan.add(planStep{do: doRemove, kind: k.Name, name: c.Spec.Name, why: why, unused: c.ID,
				path: c.Spec.Labels[state.LabelProjectPath]})
		}
	}
}
