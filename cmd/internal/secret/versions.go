package secret

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// IsRetired reports whether a rotation has replaced a secret or config. The swarm then names it after its own ID.
func IsRetired(c swarm.Secret) bool {
	return c.Spec.Labels[state.LabelVersionOf] != "" && strings.HasSuffix(c.Spec.Name, fmt.Sprintf("-%.10s", c.ID))
}

func baseName(c swarm.Secret) string { return cmp.Or(c.Spec.Labels[state.LabelVersionOf], c.Spec.Name) }

// NamesIn returns the names of the objects of this kind that a service uses.
func (k *Kind) NamesIn(s *swarm.ServiceSpec) (names []string) {
	if k.Name == Secrets.Name {
		return state.SecretNames(s)
	}
	for _, r := range pointer.Value(s.TaskTemplate.ContainerSpec).Configs {
		names = append(names, r.ConfigName)
	}
	return names
}

// hasVersions reports whether a deploy or a rotation has left versions of a name. If the list cannot be read, the
// rotation reports why.
func hasVersions(ctx context.Context, node *client.Client, k *Kind, name string) bool {
	versions, _ := k.List(ctx, node, filters.NewArgs(filters.Arg("label", state.LabelVersionOf+"="+name)))
	return len(versions) > 0
}

// versionsToRotate resolves a name to the versions that services use in its place, which deploys have created. If they
// use none, it returns the newest version, or else the name itself.
func versionsToRotate(ctx context.Context, node *client.Client, k *Kind, name string) ([]string, error) {
	all, err := k.List(ctx, node, filters.NewArgs())
	if err != nil {
		return nil, err
	}

	versions := slices.DeleteFunc(all, func(c swarm.Secret) bool { return baseName(c) != name })
	if len(versions) == 0 {
		return []string{name}, nil
	}
	slices.SortStableFunc(versions, func(a, b swarm.Secret) int { return b.CreatedAt.Compare(a.CreatedAt) })

	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{})
	if err != nil {
		return nil, err
	}

	// The rotation of any version also moves the services that use retired ones.
	live := slices.DeleteFunc(slices.Clone(versions), IsRetired)
	var names []string
	for _, v := range live {
		uses := func(s swarm.Service) bool { return slices.Contains(k.NamesIn(&s.Spec), v.Spec.Name) }
		if slices.ContainsFunc(services, uses) {
			names = append(names, v.Spec.Name)
		}
	}

	switch {
	case len(names) > 0:
		return names, nil
	case len(live) > 0:
		return []string{live[0].Spec.Name}, nil
	}
	return []string{versions[0].Spec.Name}, nil
}

// checkArrived returns an error if a service, or one of its running tasks, still has a version that the rotation to
// this ID has replaced. A job's running task may finish with the old content.
func checkArrived(ctx context.Context, node *client.Client, k *Kind, id string) error {
	all, err := k.List(ctx, node, filters.NewArgs())
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(c swarm.Secret) bool { return c.ID == id })
	if i < 0 || IsRetired(all[i]) {
		return fmt.Errorf("the new %s was replaced or removed meanwhile: see `meshswarm %[1]s ls`", k.Name)
	}

	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{})
	if err != nil {
		return err
	}
	running := filters.NewArgs(filters.Arg("desired-state", string(swarm.TaskStateRunning)))
	tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: running})
	if err != nil {
		return err
	}

	for _, old := range all {
		if !IsRetired(old) || baseName(old) != baseName(all[i]) {
			continue
		}
		for _, s := range services {
			if k.stillHas(s, tasks, old) {
				return fmt.Errorf("service %s still has the old content, as %s %s: see `meshswarm service ps %[1]s`, "+
					"and deploy its stack or update it", s.Spec.Name, k.Name, old.Spec.Name)
			}
		}
	}
	return nil
}

func (k *Kind) stillHas(s swarm.Service, tasks []swarm.Task, old swarm.Secret) bool {
	kind := state.Kind(k.Name)
	if state.Uses(&s.Spec, kind, old.ID) || slices.Contains(k.NamesIn(&s.Spec), old.Spec.Name) {
		return true
	}

	return !state.ModeOf(s.Spec.Mode).Job() && slices.ContainsFunc(tasks, func(t swarm.Task) bool {
		isRunning := t.ServiceID == s.ID && t.Status.State == swarm.TaskStateRunning
		return isRunning && state.Uses(&swarm.ServiceSpec{TaskTemplate: t.Spec}, kind, old.ID)
	})
}
