package control

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

const (
	// confirmTimeout bounds the questions to registries about one change, and leaves time to propose it.
	confirmTimeout = RequestTimeout - 5*time.Second
	maxConfirming  = 8
)

// registryChecks holds the registry login of one deployer's request, and the registries' answers so far.
type registryChecks struct {
	// login is the one that came with the service that is being created or updated.
	login string
	// answers maps each imageQuestion to its error or nil, because a transaction may repeat its decision.
	answers sync.Map
}

// imageQuestion asks whether a stack has built, or can pull with login, the image that name pins by digest.
type imageQuestion struct{ stack, name, login string }

// limitRegistries makes a deployer's backend resolve tags with its own logins and images only.
func (b *Backend) limitRegistries() {
	checks := &registryChecks{}
	resolve := b.ResolveInStacks
	inScope := b.scope.HasStack
	b.registries = checks
	if b.ResolveImage != nil {
		b.ResolveImage = func(ctx context.Context, _, name, _ string) (registry.DistributionInspect, error) {
			return resolve(ctx, inScope, name, checks.login)
		}
	}
}

// noteLogin records the login that a deployer has sent with a service.
func (b *Backend) noteLogin(login string) {
	if b.registries != nil {
		b.registries.login = login
	}
}

// imageUse is an image of an object, with the login that the deployer has sent for it.
type imageUse struct {
	namedImage
	imageQuestion
	kind   state.Kind
	object string
}

// registryDenials returns the images in ops that are refused for their digests or logins. It asks registries. The
// steps of a deploy ask none, because their images are in the history by then.
func (g opGuard) registryDenials(ops []state.Op) (denials []api.Denial) {
	_, isDryRun := g.Node.(trialNode) // it has no logins
	var uses []imageUse
	add := func(kind state.Kind, a swarm.Annotations, login string, images []namedImage) {
		stack := a.Labels[state.LabelStack]
		for _, i := range newImages(g.v, stack, images) {
			if hasDigest(i.image) && (!isDryRun || imagename.IsReserved(i.image)) {
				uses = append(uses, imageUse{i, imageQuestion{stack, i.image, login}, kind, a.Name})
			}
		}
	}
	addService := func(spec *swarm.ServiceSpec, sent, stored string) {
		add(state.KindService, spec.Annotations, sent, imagesOfService(spec))
		if sent == "" && !isDryRun {
			denials = append(denials, loginDenials(g.v.ServiceByName(spec.Name), stored, spec)...)
		}
	}
	for _, op := range ops {
		switch o := op.Object.(type) {
		case *state.Secret:
			add(state.KindSecret, o.Spec.Annotations, "", imagesOfSecret(&o.Spec))
		case *state.Revision:
			if spec := oneOffSpec(g.v, o, ops); spec != nil {
				add(state.KindService, spec.Annotations, "", imagesOfService(spec))
			}
		case *state.Service:
			addService(&o.Spec, g.registries.login, o.RegistryAuth)
		case *state.Deploy:
			for i := 0; op.Action == state.Create && i < len(o.Services); i++ {
				spec := &o.Services[i].Spec
				addService(spec, listedLogin(o, spec.Name), storedLogin(g.v.ServiceByName(spec.Name)))
			}
		}
	}
	return append(denials, g.confirm(uses)...)
}

func listedLogin(d *state.Deploy, service string) string {
	if d.Run == nil {
		return ""
	}
	i := slices.IndexFunc(d.Run.Listed, func(l state.ListedService) bool { return l.Name == service })
	if i < 0 {
		return ""
	}
	login, _ := validate.RegistryAuth(d.Run.Listed[i].Login) // checkRequest has accepted it
	return login
}

func storedLogin(s *state.Service) string {
	if s == nil {
		return ""
	}
	return s.RegistryAuth
}

// confirm resolves the images in parallel, and returns a denial for each that its stack has neither built nor can pull.
func (g opGuard) confirm(uses []imageUse) (denials []api.Denial) {
	ctx, cancel := context.WithTimeout(context.Background(), confirmTimeout)
	defer cancel()
	var asking errgroup.Group
	asking.SetLimit(maxConfirming)
	for _, u := range uses {
		if _, asked := g.registries.answers.LoadOrStore(u.imageQuestion, context.Canceled); asked {
			continue
		}
		asking.Go(func() error {
			_, err := g.ResolveInStacks(ctx, func(stack string) bool { return stack == u.stack }, u.name, u.login)
			g.registries.answers.Store(u.imageQuestion, err)
			return nil
		})
	}
	_ = asking.Wait() // they return no errors
	for _, u := range uses {
		answer, _ := g.registries.answers.Load(u.imageQuestion)
		if err, _ := answer.(error); err != nil && !g.hasElsewhere(u.name, err) {
			d := u.deny("is not one that stack %s has built or can pull (%v): if it is private, run `meshswarm login` "+
				"and add --with-registry-auth", u.stack, err)
			d.Kind, d.Name = u.kind, u.object
			denials = append(denials, d)
		}
	}
	return denials
}

// hasElsewhere reports whether another of the deployer's stacks vouches for an image, while its registry is too busy
// to.
func (g opGuard) hasElsewhere(name string, refusal error) bool {
	return cerrdefs.IsConflict(refusal) && slices.Contains(ImagesOfStacks(g.v, g.scope.HasStack), name)
}

// loginDenials refuses a spec that would send the stored login of the service old to another registry. Nodes send the
// login with each pull, and it may be an admin's. Docker Hub is allowed: no deployer can read what it receives.
func loginDenials(old *state.Service, login string, spec *swarm.ServiceSpec) []api.Denial {
	isStored := old != nil && (login == old.RegistryAuth || login == old.PreviousRegistryAuth)
	if login == "" || !isStored || imagename.IsReserved(imageOfService(spec)) {
		return nil
	}
	known := []string{"docker.io"}
	if decoded, err := registry.DecodeAuthConfig(login); err == nil {
		address := strings.TrimPrefix(strings.TrimPrefix(decoded.ServerAddress, "https://"), "http://")
		host, _, _ := strings.Cut(address, "/")
		known = append(known, host)
	}
	if login == old.RegistryAuth {
		known = append(known, registryOf(&old.Spec))
	}
	if login == old.PreviousRegistryAuth {
		known = append(known, registryOf(old.PreviousSpec))
	}
	if slices.Contains(known, registryOf(spec)) {
		return nil
	}
	d := namedImage{"image", imageOfService(spec)}.deny("is in another registry than the service's stored login: run "+
		"`meshswarm login %s` and add --with-registry-auth, or remove the service first", registryOf(spec))
	return about(state.KindService, spec.Name, []api.Denial{d})
}

func imageOfService(spec *swarm.ServiceSpec) string {
	if spec == nil || spec.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	return spec.TaskTemplate.ContainerSpec.Image
}

// registryOf returns the host of the registry of a service's image, or "" if that has no name.
func registryOf(spec *swarm.ServiceSpec) string {
	named, err := reference.ParseNormalizedNamed(imageOfService(spec))
	if err != nil {
		return ""
	}
	return reference.Domain(named)
}
