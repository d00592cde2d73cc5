package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/secret"
	"github.com/meshswarm/meshswarm/state"
)

// A deployer is a user who is limited to certain stacks. This file has the checks that a deploy adds if the user is a
// deployer, or if a deployer controls another stack.

// checkRights returns everything in the files that the user may not deploy, each with its key and line.
func checkRights(ctx context.Context, node *client.Client, o *Options) error {
	if !o.deployer {
		return nil
	}
	files := o.files
	var check api.StackCheck
	for _, s := range files.Services {
		if o.chosen == nil || o.chosen[s.Key] {
			check.Services = append(check.Services, s.Spec)
		}
	}
	for _, n := range files.Networks {
		if !n.External {
			check.Networks = append(check.Networks, networkRequest(n))
		}
	}
	for _, s := range files.Secrets {
		if !s.External {
			check.Secrets = append(check.Secrets,
				swarm.SecretSpec{Annotations: s.Spec.Annotations, Driver: s.Spec.Driver})
		}
	}
	for _, c := range files.Configs {
		if !c.External {
			check.Configs = append(check.Configs, secret.ConfigSpec(swarm.SecretSpec{Annotations: c.Spec.Annotations}))
		}
	}
	denials, err := api.New(node).CheckStack(ctx, files.Name, check)
	if err != nil || len(denials) == 0 {
		return err
	}
	var errs []error
	for _, d := range denials {
		errs = append(errs, describeDenial(files, d))
	}
	return errors.Join(append(errs, errors.New("nothing was changed"))...)
}

// describeDenial returns a denial in the words of the files.
func describeDenial(files *compose.Project, d api.Denial) error {
	key := cmp.Or(keyInFiles(files.Stack, d.Kind, d.Name), d.Name)
	path := []string{string(d.Kind) + "s", key}
	what := fmt.Sprintf("%s %s", d.Kind, key)
	if d.Key != "" {
		path = append(path, strings.Split(d.Key, ".")...)
		what += ": " + d.Key
	}
	item := d.Item
	if slices.Contains([]string{"networks", "secrets", "configs"}, d.Key) {
		item = cmp.Or(keyInFiles(files.Stack, state.Kind(strings.TrimSuffix(d.Key, "s")), item), item)
	}
	return fmt.Errorf("%s%s: %s", files.ItemAt(path, item), what, d.Message)
}

// keyInFiles returns the key of the object that has a name in the swarm, or "".
func keyInFiles(stack *compose.Stack, kind state.Kind, name string) string {
	keys := map[state.Kind]map[string]string{
		state.KindService: {}, state.KindNetwork: {}, state.KindSecret: {}, state.KindConfig: {},
	}
	for _, s := range stack.Services {
		keys[state.KindService][s.Spec.Name] = s.Key
	}
	for _, n := range stack.Networks {
		keys[state.KindNetwork][n.Name] = n.Key
	}
	for _, s := range stack.Secrets {
		keys[state.KindSecret][s.Spec.Name] = s.Key
	}
	for _, c := range stack.Configs {
		keys[state.KindConfig][c.Spec.Name] = c.Key
	}
	return keys[kind][name]
}

// checkAdoptions refuses to treat a network, secret or config as the stack's own if a deployer of another stack has
// created it. Two stacks can derive the same name: shop_eu_default is also the network eu_default of shop.
func (plan *stackPlan) checkAdoptions(ctx context.Context) error {
	owners := map[string]string{} // by "KIND NAME"
	note := func(kind, name string, labels map[string]string) {
		if stack := labels[compose.LabelStack]; stack != "" && stack != plan.stack.Name {
			owners[kind+" "+name] = stack
		}
	}
	for _, n := range plan.stack.Networks {
		if !n.External {
			note("network", n.Name, plan.have.networks[n.Name].Labels)
		}
	}
	for _, s := range plan.stack.Secrets {
		for _, have := range versions(plan.have.secrets, s.Spec.Name) {
			if !s.External {
				note("secret", have.Spec.Name, have.Spec.Labels)
			}
		}
	}
	for _, c := range plan.stack.Configs {
		for _, have := range versions(plan.have.configs, c.Spec.Name) {
			if !c.External {
				note("config", have.Spec.Name, have.Spec.Labels)
			}
		}
	}
	if len(owners) == 0 {
		return nil
	}
	users, err := api.New(plan.node).Users(ctx)
	if err != nil {
		return ctx.Err() // a deployer sees only its own stacks
	}
	var refusals []string
	for what, stack := range owners {
		controlsStack := func(user state.User) bool { return user.Scope.HasStack(stack) }
		if i := slices.IndexFunc(users.Users, controlsStack); i >= 0 {
			refusals = append(refusals, fmt.Sprintf("%s belongs to stack %s, which deployer %s controls: rename it in "+
				"this stack, or write `external: true` to share it", what, stack, users.Users[i].Name))
		}
	}
	if len(refusals) == 0 {
		return nil
	}
	slices.Sort(refusals)
	return errors.New(strings.Join(refusals, "\n"))
}
