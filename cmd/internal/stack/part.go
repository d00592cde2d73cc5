package stack

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/state"
)

// `deploy STACK SERVICE` and `run` use only a part of the files.

// withDependencies returns the keys of the named services, and of all that they depend on. A name is a key or a
// service's full name.
func withDependencies(stack *compose.Stack, names []string) (map[string]bool, error) {
	chosen := map[string]bool{}
	var keys []string
	for _, s := range stack.Services {
		keys = append(keys, s.Key)
	}
	for _, name := range names {
		i := slices.IndexFunc(stack.Services, func(s compose.Service) bool {
			return s.Key == name || s.Spec.Name == name
		})
		if i < 0 {
			return nil, fmt.Errorf("service %s is not in the files, or in a profile that is not enabled: they have %s",
				name, strings.Join(keys, ", "))
		}
		chosen[keys[i]] = true
	}
	for _, s := range slices.Backward(stack.Services) { // each comes after its dependencies
		for _, d := range s.After {
			chosen[d.Service] = chosen[d.Service] || chosen[s.Key]
		}
	}
	return chosen, nil
}

// leavesOut reports whether a service of the files is not among the chosen ones.
func (o *Options) leavesOut(s *compose.Service) bool { return o.chosen != nil && !o.chosen[s.Key] }

// keepChosen reduces a stack to the chosen services and what they use. It must run after the builds, which may need
// other services.
func (o *Options) keepChosen(stack *compose.Stack) {
	if o.chosen == nil {
		return
	}
	for _, s := range stack.Services {
		if o.leavesOut(&s) {
			o.leftOut = append(o.leftOut, s)
		}
	}
	stack.Services = slices.DeleteFunc(stack.Services, func(s compose.Service) bool { return o.leavesOut(&s) })
	used := map[string]bool{}
	for i := range stack.Services {
		s := &stack.Services[i]
		s.After = slices.DeleteFunc(s.After, func(d compose.Dependency) bool { return !o.chosen[d.Service] })
		for _, what := range references(&s.Spec) {
			used[what] = true
		}
		for _, name := range state.SecretNames(&s.Spec) {
			used["secret "+name] = true
		}
	}
	stack.Networks = slices.DeleteFunc(stack.Networks, func(n compose.Network) bool { return !used["network "+n.Name] })
	stack.Configs = slices.DeleteFunc(stack.Configs, func(c compose.Config) bool {
		return !used["config "+c.Spec.Name]
	})
	stack.Secrets = slices.DeleteFunc(stack.Secrets, func(s compose.Secret) bool {
		return !used["secret "+s.Spec.Name]
	})
	o.paths.Uploads = slices.DeleteFunc(o.paths.Uploads, func(u project.Upload) bool {
		return !slices.ContainsFunc(stack.Secrets, func(s compose.Secret) bool { return s.Key == u.Path })
	})
}
