package stack

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// changesOf compares a deploy with the one that was current before it. It returns a text for each service that differs,
// such as "web (image, ./html)", and the deploy's images: first the new ones, then those of other changed services,
// and databases last among equals. The texts have only names and paths, because the dashboard shows them, too.
func (s *stackState) changesOf(earlier []state.Deploy, d state.Deploy) (changes, images []string) {
	before, known := specsBefore(earlier, d)
	const newImage, changed, unchanged = 0, 2, 4
	ranks := map[string]int{}
	for _, service := range d.Services {
		name, image := service.Spec.Name, service.Spec.TaskTemplate.ContainerSpec.Image
		old, existed := before[name]
		delete(before, name)
		what, rank := "", unchanged
		switch {
		case !known && hasChanged(d, name):
			what, rank = "changed", changed
		case !known:
		case !existed:
			what, rank = "new", newImage
		default:
			what = strings.Join(s.differences(old, service.Spec), ", ")
			if old.TaskTemplate.ContainerSpec.Image != image {
				rank = newImage
			} else if what != "" {
				rank = changed
			}
		}
		if what != "" {
			changes = append(changes, shortName(d.Stack, name)+" ("+what+")")
		}
		if dbimage.IsServer(image) {
			rank++
		}
		if other, has := ranks[image]; !has || rank < other {
			ranks[image] = rank
		}
	}
	for name := range before {
		changes = append(changes, shortName(d.Stack, name)+" (removed)")
	}
	slices.Sort(changes)
	images = imagesOf(d)
	slices.SortStableFunc(images, func(a, b string) int { return cmp.Compare(ranks[a], ranks[b]) })
	return changes, images
}

// specsBefore returns the specs of the deploy that was current before d, by name. known is false if the history no
// longer has that deploy, or never had it.
func specsBefore(earlier []state.Deploy, d state.Deploy) (specs map[string]swarm.ServiceSpec, known bool) {
	number := currentDeploy(earlier)
	if d.Run != nil && d.Run.Previous != 0 {
		number = d.Run.Previous
	}
	i := slices.IndexFunc(earlier, func(e state.Deploy) bool { return e.Number == number })
	if i < 0 {
		hasWholeHistory := d.Number == len(earlier)+1
		return nil, number == 0 && hasWholeHistory && !d.Found
	}
	specs = map[string]swarm.ServiceSpec{}
	for _, service := range earlier[i].Services {
		specs[service.Spec.Name] = service.Spec
	}
	return specs, true
}

func hasChanged(d state.Deploy, service string) bool {
	return d.Run != nil && slices.ContainsFunc(d.Run.Changes, func(c state.ServiceChange) bool {
		return c.Name == service
	})
}

func shortName(stack, service string) string { return strings.TrimPrefix(service, stack+"_") }

// differences names what differs between two specs of a service: its image, the paths of the project, secrets and
// configs that have new content, and any other settings.
func (s *stackState) differences(old, next swarm.ServiceSpec) (what []string) {
	was, now := old.TaskTemplate.ContainerSpec, next.TaskTemplate.ContainerSpec
	if was.Image != now.Image {
		what = append(what, "image")
	}
	rest := *now // as it would be without the named differences
	rest.Image, rest.Secrets, rest.Configs = was.Image, slices.Clone(now.Secrets), slices.Clone(now.Configs)
	for i, r := range now.Secrets {
		for _, o := range was.Secrets {
			if r.File != nil && o.File != nil && r.File.Name == o.File.Name && r.SecretName != o.SecretName {
				what = append(what, s.describeSecret(now, r))
				rest.Secrets[i] = o
			}
		}
	}
	for i, r := range now.Configs {
		for _, o := range was.Configs {
			if r.File != nil && o.File != nil && r.File.Name == o.File.Name && r.ConfigName != o.ConfigName {
				what = append(what, "config "+r.File.Name)
				rest.Configs[i] = o
			}
		}
	}
	next.TaskTemplate.ContainerSpec = &rest
	old.Labels, next.Labels = withoutImage(old.Labels), withoutImage(next.Labels)
	if len(deploy.Differences(old, next)) > 0 {
		what = append(what, "settings")
	}
	return slices.Compact(what)
}

// withoutImage returns a service's labels without the one that repeats its image.
func withoutImage(labels map[string]string) map[string]string {
	labels = maps.Clone(labels)
	delete(labels, compose.LabelImage)
	return labels
}

// describeSecret returns the project's path that a secret stands for. If that is no longer known, or hidden from the
// user, it returns the path in the container.
func (s *stackState) describeSecret(c *swarm.ContainerSpec, r *swarm.SecretReference) string {
	for _, m := range c.Mounts {
		if source := state.ProjectPath(m); source != "" && path.Clean(m.Target) == r.File.Name {
			return source
		}
	}
	for _, secret := range s.secrets {
		if source := secret.Spec.Labels[state.LabelProjectPath]; source != "" && secret.Spec.Name == r.SecretName {
			return source
		}
	}
	if path.IsAbs(r.File.Name) {
		return r.File.Name
	}
	return "secret " + r.File.Name
}
