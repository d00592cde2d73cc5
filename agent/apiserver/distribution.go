package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// registryTimeout limits how long a registry may take. registryShortTimeout applies if the swarm has the image itself.
const registryTimeout = time.Minute

// directLead is how long the node's own request to a registry may take before the engine is asked, too.
const directLead = 3 * time.Second

var registryShortTimeout = 10 * time.Second // tests change it

// inspectDistribution returns the digest by which all nodes get an image. Clients request it before they create or
// update a service, and put it into the spec. If the registry does not know the image, or does not answer, a manager
// returns what the name means in the swarm: this is not a registry's digest, but all nodes find the same image by it.
func (s *Server) inspectDistribution(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	found, err := s.resolveImage(ctx, vars["version"], vars["name"], r.Header.Get(registry.AuthHeader))
	if e, ok := err.(*engineError); ok {
		e.write(w)
		return nil
	}
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, found)
}

// AskRegistry asks an image's registry without the engine. The error is ErrResourceExhausted or ErrUnavailable if the
// registry is busy, and ErrUnauthenticated if it refuses the login as such.
type AskRegistry = func(ctx context.Context, name, auth string) (registry.DistributionInspect, error)

// registryAnswer is what a registry has said about a name.
type registryAnswer struct {
	found registry.DistributionInspect
	err   error
	// withheld: the registry is busy or refuses the login, so it may well have a newer image than the swarm.
	withheld bool
}

// resolveImage asks the registry and the swarm at the same time. An error is the registry's, or a conflict if going on
// without the registry's answer could leave an old image running.
func (s *Server) resolveImage(ctx context.Context, version, name, auth string) (registry.DistributionInspect, error) {
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	m, _ := s.cfg.Member()
	if found, isOwn, err := s.resolveOwnBuild(ctx, m, name); isOwn {
		return found, err
	}
	theirs := make(chan registryAnswer, 1)
	asking, stop := context.WithCancel(ctx)
	defer stop()
	cluster, manager := s.cfg.Node.Cluster()
	var stored []string
	if manager && auth == "" {
		stored = storedLogins(cluster.Store().View(), name)
	}
	// The registry's answer makes the swarm's unnecessary, for which a stalled manager would keep the deploy waiting.
	describing, stopDescribing := context.WithCancel(ctx)
	defer stopDescribing()
	s.active.Go(func() {
		a := s.askWithLogins(asking, m.AskRegistry, version, name, auth, stored)
		if a.err == nil {
			stopDescribing()
		}
		theirs <- a
	})
	var ours registry.DistributionInspect
	var impatient <-chan time.Time
	if manager && m.DescribeImage != nil {
		if found, err := m.DescribeImage(describing, name); err == nil {
			ours, impatient = found, time.After(registryShortTimeout)
		}
	}
	var a registryAnswer
	select {
	case a = <-theirs:
	case <-impatient:
		stop() // the engine may have reported a rate limit, and only the direct request hangs
		a = <-theirs
		if a.err != nil && !a.withheld {
			a.err = silentRegistry()
		}
	}
	switch {
	case a.err == nil:
		s.origins.remember(name, a)
		return a.found, nil
	case impatient == nil && !a.withheld:
		return a.found, a.err
	case impatient == nil:
		return a.found, apierr.Conflict("the registry has not said which image %s is: %v", name, a.err)
	}
	// No user pushes to Docker's official repositories, whose short names many locally built images share. So a
	// withheld answer matters only for a name with a slash.
	withheld := a.withheld && strings.Contains(imagecopy.Name(name), "/")
	if imagecopy.DigestOf(name) == "" && !standsIn(ctx, m, cluster.Store().View(), name, &ours.Descriptor, withheld) {
		return a.found, apierr.Conflict("the registry has not said which image %s is, and the managers' image "+
			"of that name may be an old one: %v", name, a.err)
	}
	if !a.withheld {
		s.origins.remember(name, registryAnswer{found: ours, err: a.err})
	}
	return unchecked(ours, a.err.Error()), nil
}

// resolveOwnBuild answers for an image that the swarm has built and not pushed, without asking a registry. isOwn is
// false for any other image, and for a tag with a slash: somebody may have pushed another image with that tag since.
func (s *Server) resolveOwnBuild(
	ctx context.Context, m Member, name string,
) (found registry.DistributionInspect, isOwn bool, _ error) {
	name = imagecopy.Name(name)
	v, recording := s.imageRecords()
	if !recording || m.DescribeImage == nil {
		return found, false, nil
	}
	record := v.Image(name)
	if !record.Unpushed(name) {
		return found, false, nil
	}
	isExact := imagecopy.DigestOf(name) != "" || imagename.IsUnique(name, record.ID) || imagename.IsReserved(name)
	if !isExact && strings.Contains(name, "/") {
		return found, false, nil
	}
	found, err := m.DescribeImage(ctx, name)
	if err != nil {
		const lost = "the image %s was built in this swarm, and no node that is up has it"
		return found, isExact, apierr.NotFound(lost, name)
	}
	return unchecked(found, api.BuiltInSwarm), isExact || imagecopy.Described(found.Descriptor).Unpushed, nil
}

// unchecked adds to a manager's image why it stands in for a registry's.
func unchecked(ours registry.DistributionInspect, why string) registry.DistributionInspect {
	if ours.Descriptor.Annotations == nil {
		ours.Descriptor.Annotations = map[string]string{}
	}
	ours.Descriptor.Annotations[api.AnnotationUnchecked] = why
	return ours
}

// standsIn reports whether d, a manager's image with this tag, may substitute for the registry's answer. Tasks pull by
// digest and do not move the tag, so the image may be several versions behind the services. If a service already runs
// the image, standsIn sets d's digest to the one that the service pins. withheld is as in registryAnswer.
func standsIn(ctx context.Context, m Member, v state.View, tag string, d *ocispec.Descriptor, withheld bool) bool {
	ours, own := imagecopy.Described(*d), d.Digest
	for _, s := range v.Services() {
		c := s.Spec.TaskTemplate.ContainerSpec
		if c == nil || s.PendingDelete {
			continue
		}
		name, pinned, _ := strings.Cut(c.Image, "@")
		if imagecopy.Name(name) != imagecopy.Name(tag) || pinned == "" || pinned == own.String() {
			continue
		}
		found, err := m.DescribeImage(ctx, c.Image)
		runs := imagecopy.Described(found.Descriptor)
		if err != nil {
			runs.Created = s.UpdatedAt
		}
		switch {
		case ours.Local && runs.ID == pinned: // both were built or loaded
		case withheld:
			return false
		case found.Descriptor.Digest == own:
			d.Digest = digest.Digest(pinned)
		case ours.Local && err != nil, ours.Tagged.After(s.UpdatedAt), ours.Created.IsZero():
		case ours.Created.Before(runs.Created):
			return false
		}
	}
	return ours.Local || !withheld
}

// storedLogins returns the logins of the services that run an image of the same repository.
func storedLogins(v state.View, name string) []string { return loginsOf(v.Services(), name) }

// loginsOf is storedLogins for some services.
func loginsOf(services []*state.Service, name string) (logins []string) {
	wanted, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return nil
	}
	for _, s := range services {
		c := s.Spec.TaskTemplate.ContainerSpec
		hasNewLogin := s.RegistryAuth != "" && !slices.Contains(logins, s.RegistryAuth)
		if c == nil || s.PendingDelete || !hasNewLogin {
			continue
		}
		if runs, err := reference.ParseNormalizedNamed(c.Image); err == nil && runs.Name() == wanted.Name() {
			logins = append(logins, s.RegistryAuth)
		}
	}
	return logins
}

// askWithLogins asks the registry with the client's login, if any, and then with the stored logins. These come last, so
// that an expired login does not delay a public image.
func (s *Server) askWithLogins(
	ctx context.Context, direct AskRegistry, version, name, auth string, stored []string,
) registryAnswer {
	a := s.askRegistry(ctx, direct, version, name, auth)
	if a.withheld {
		return a
	}
	for _, login := range stored {
		if a.err == nil || ctx.Err() != nil {
			break
		}
		if next := s.askRegistry(ctx, direct, version, name, login); next.err == nil || !a.withheld {
			a = next
		}
	}
	return a
}

// askRegistry asks directly, which needs only a HEAD request for a known image. Unless that succeeds soon, it also asks
// through the engine, which may have a proxy or mirrors of its own.
func (s *Server) askRegistry(ctx context.Context, direct AskRegistry, version, name, auth string) registryAnswer {
	if direct == nil || strings.HasPrefix(name, "localhost/") { // Podman's name for what it builds
		a, code := s.askEngine(ctx, version, name, auth)
		isBusy := code == http.StatusServiceUnavailable || code == http.StatusUnauthorized
		a.withheld = a.withheld || (isBusy && direct == nil)
		return a
	}
	asking, cancel := context.WithTimeout(ctx, registryShortTimeout)
	defer cancel()
	var own registryAnswer
	answered := make(chan struct{})
	s.active.Go(func() {
		defer close(answered)
		own = askDirectly(asking, direct, name, auth)
	})
	select {
	case <-answered:
		if own.err == nil {
			return own
		}
	case <-time.After(min(directLead, registryShortTimeout/2)):
	}
	a, code := s.askEngine(ctx, version, name, auth)
	if a.err == nil {
		return a
	}
	<-answered
	if own.err == nil || own.withheld || code == http.StatusNotFound { // which is Podman's answer to everything
		return own
	}
	return a
}

// askEngine asks a registry through the engine. code is the status of the engine's error, if it has answered one.
func (s *Server) askEngine(ctx context.Context, version, name, auth string) (a registryAnswer, code int) {
	a.found, a.err = s.engine.distribution(ctx, version, name, auth)
	if answered, ok := a.err.(*engineError); ok {
		code = answered.code
	}
	a.withheld = code == http.StatusTooManyRequests
	return a, code
}

func askDirectly(ctx context.Context, direct AskRegistry, name, auth string) registryAnswer {
	found, err := direct(ctx, name, auth)
	withheld := cerrdefs.IsResourceExhausted(err) || cerrdefs.IsUnavailable(err) || cerrdefs.IsUnauthorized(err)
	if err != nil && !withheld && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = silentRegistry() // resolveImage gives up at the same time, and either may be first
	}
	return registryAnswer{found, err, withheld}
}

func silentRegistry() error {
	return fmt.Errorf("the registry has not answered for %v", registryShortTimeout)
}

// distribution asks the registry through the engine.
func (e *engine) distribution(
	ctx context.Context, version, name, auth string,
) (found registry.DistributionInspect, err error) {
	v, err := e.negotiate(ctx, version)
	if err != nil {
		return found, err
	}
	u := url.URL{Scheme: "http", Host: client.DummyHost, Path: "/v" + v + "/distribution/" + name + "/json"}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return found, apierr.Invalid("image name %q: %w", name, err)
	}
	if auth != "" {
		req.Header.Set(registry.AuthHeader, auth)
	}
	resp, err := e.transport.RoundTrip(req)
	if err != nil {
		return found, e.unreachable(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxBody))
	if err != nil {
		return found, e.unreachable(err)
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		return found, &engineError{code: resp.StatusCode, body: data}
	}
	if err := json.Unmarshal(data, &found); err != nil {
		return found, fmt.Errorf("decode the engine's answer about image %s: %w", name, err)
	}
	return found, nil
}
