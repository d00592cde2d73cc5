package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
)

// What the value of a named context begins with, unless it is a path or a URL.
const (
	ImageContext   = "docker-image://"
	ServiceContext = "service:"
)

// The values of pull_policy that matter to a deploy.
const (
	PullAlways = types.PullPolicyAlways
	PullNever  = types.PullPolicyNever
	PullBuild  = types.PullPolicyBuild
)

func pullPolicy(s *types.ServiceConfig) string {
	if slices.Contains([]string{PullAlways, PullNever, PullBuild}, s.PullPolicy) {
		return s.PullPolicy
	}
	return ""
}

// Build says how an engine builds a service's image.
type Build struct {
	// Tag is the name of the image: the one in the file, or a generated one if Alone is set.
	Tag string
	// Alone is set if the file names no image, so that none exists until it has been built.
	Alone bool
	// Context is the absolute path of a directory, or a URL.
	Context string
	// Dockerfile is a path in the context, or an absolute one. Inline is the Dockerfile's text instead.
	Dockerfile, Inline string
	Target, Network    string
	Platform           string
	Tags, CacheFrom    []string
	ExtraHosts         []string
	Args               map[string]*string
	Labels             map[string]string
	NoCache, Pull      bool
	ShmSize            int64
	Memory             int64 // no key of Compose: the limit of `meshswarm build --memory`
	Ulimits            []*container.Ulimit
	// Contexts are the additional contexts by name, and Secrets the values of secrets by ID.
	Contexts map[string]string
	Secrets  map[string][]byte
	// Missing lists what the file needs and the engine's API does not support.
	Missing []string
	// Problems are why secrets could not be read. They only matter if the image is built.
	Problems []string
}

func (l *load) build(name string, s *types.ServiceConfig) *Build {
	b := s.Build
	if b == nil {
		return nil
	}
	out := &Build{
		Tag:        s.Image,
		Alone:      s.Image == "",
		Context:    cmp.Or(b.Context, l.dir),
		Dockerfile: b.Dockerfile,
		Inline:     b.DockerfileInline,
		Target:     b.Target,
		Network:    b.Network,
		Platform:   s.Platform,
		Tags:       b.Tags,
		CacheFrom:  b.CacheFrom,
		ExtraHosts: b.ExtraHosts.AsList(":"),
		Args:       b.Args.Resolve(l.lookup),
		Labels:     b.Labels,
		NoCache:    b.NoCache || len(b.NoCacheFilter) > 0, // the engines cannot leave out only some stages' cache
		Pull:       b.Pull,
		ShmSize:    int64(b.ShmSize),
		Ulimits:    ulimits(b.Ulimits),
		Contexts:   b.AdditionalContexts,
		Secrets:    map[string][]byte{},
	}
	for _, s := range b.Secrets {
		if err := buildSecret(l, s, out.Secrets); err != nil {
			out.Problems = append(out.Problems, fmt.Sprintf("secret %s: %v", s.Source, err))
		}
	}
	if out.Alone {
		out.Tag = strings.ToLower(l.stack.Name+"-"+name) + ":latest" // as docker compose names it
	}
	if len(b.Platforms) == 1 {
		out.Platform = b.Platforms[0]
	}
	slices.Sort(out.ExtraHosts)
	for key, given := range map[string]bool{
		"cache_to":     len(b.CacheTo) > 0,
		"entitlements": len(b.Entitlements) > 0,
		"platforms":    len(b.Platforms) > 1,
		"privileged":   b.Privileged,
		"ssh":          len(b.SSH) > 0,
	} {
		if given {
			out.Missing = append(out.Missing, "build."+key)
		}
	}
	slices.Sort(out.Missing)
	noteIgnoredBuildKeys(l, name, b)
	return out
}

// ContextService returns the service that the context "service:KEY" names, or nil.
func (s *Stack) ContextService(key string) *Service {
	if i := slices.IndexFunc(s.InactiveBases, func(base Service) bool { return base.Key == key }); i >= 0 {
		return &s.InactiveBases[i]
	}
	return s.Service(key)
}

// inactiveBases returns the services of inactive profiles whose images the builds of enabled services need.
func (l *load) inactiveBases() types.Services {
	bases := types.Services{}
	var visit func(b *types.BuildConfig)
	visit = func(b *types.BuildConfig) {
		if b == nil {
			return
		}
		for _, from := range b.AdditionalContexts {
			key, isService := strings.CutPrefix(from, ServiceContext)
			base := l.project.DisabledServices[key]
			if isService && base.Build != nil && bases[key].Build == nil {
				bases[key] = base
				visit(base.Build)
			}
		}
	}

	for _, s := range l.project.Services {
		visit(s.Build)
	}
	return bases
}

// addInactiveBases fills Stack.InactiveBases.
func (l *load) addInactiveBases() {
	bases := l.inactiveBases()
	for _, key := range slices.Sorted(maps.Keys(bases)) {
		s := bases[key]
		l.refuseKeysInValues(key, types.ServiceConfig{Build: s.Build})

		base := Service{Key: key, Build: l.build(key, &s), PullPolicy: pullPolicy(&s)}
		base.BuildAt = l.sources.position("services", key, "build")
		base.Spec.Name = l.stack.serviceName(key)
		base.Spec.TaskTemplate = swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{}, Placement: &swarm.Placement{}}
		l.stack.InactiveBases = append(l.stack.InactiveBases, base)
	}
}

// noteIgnoredBuildKeys adds notes on the keys without which the image can still be built.
func noteIgnoredBuildKeys(l *load, service string, b *types.BuildConfig) {
	note := func(key string, given bool, why string) {
		if given {
			l.noteAbout([]string{"services", service, "build", key}, "build.%s has no effect: %s", key, why)
		}
	}
	note("isolation", b.Isolation != "" && b.Isolation != "default", "it is for Windows containers")
	note("provenance", b.Provenance != "" && b.Provenance != "false", "images are built without attestations")
	note("sbom", b.SBOM != "" && b.SBOM != "false", "images are built without attestations")
}

// buildSecret adds the value of a build's secret under its ID.
func buildSecret(l *load, s types.ServiceSecretConfig, values map[string][]byte) (err error) {
	o, there := l.project.Secrets[s.Source]
	switch {
	case !there:
		return errors.New("it is not defined: add it to the top-level secrets")
	case o.File == "" && o.Environment == "":
		return errors.New("a build cannot read the secrets of the swarm: write file or environment")
	case s.UID != "" || s.GID != "" || s.Mode != nil:
		return errors.New("set uid, gid and mode in the Dockerfile's RUN --mount")
	}
	values[cmp.Or(s.Target, s.Source)], err = l.source(types.FileObjectConfig(o), maxSecret)
	return err
}

// onlyForBuilds reports whether builds use a secret, and no service does. The swarm does not get such a secret.
func onlyForBuilds(l *load, key string) (only bool) {
	uses := func(s types.ServiceSecretConfig) bool { return s.Source == key }
	for _, s := range l.project.Services {
		// Sites and copies name their secrets in extensions and labels.
		inExtensions := strings.Contains(fmt.Sprint(s.Extensions), key)
		inLabels := s.Deploy != nil && strings.Contains(fmt.Sprint(s.Deploy.Labels), key)
		if slices.ContainsFunc(s.Secrets, uses) || inExtensions || inLabels {
			return false
		}
		if s.Build != nil && slices.ContainsFunc(s.Build.Secrets, uses) {
			only = true
		}
	}
	for _, s := range l.inactiveBases() {
		only = only || slices.ContainsFunc(s.Build.Secrets, uses)
	}
	return only
}
