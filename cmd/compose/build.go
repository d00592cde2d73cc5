package compose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// Build says how an engine builds a service's image.
type Build struct {
	// Tag is the name of the image: the one in the file, or a generated one if Alone is set.
	Tag string
	// Alone: the file names no image, so there is none until it has been built.
	Alone bool
	// Context is the absolute path of a folder, or a URL that the engine fetches itself.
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
	// Missing lists what the file needs and the engine's API does not support.
	Missing []string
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
		Args:       b.Args.Resolve(func(k string) (string, bool) { v, ok := l.env[k]; return v, ok }),
		Labels:     b.Labels,
		NoCache:    b.NoCache,
		Pull:       b.Pull,
		ShmSize:    int64(b.ShmSize),
	}
	if out.Alone {
		out.Tag = strings.ToLower(l.stack.Name+"-"+name) + ":latest" // as docker compose names it
	}
	if len(b.Platforms) == 1 {
		out.Platform = b.Platforms[0]
	}
	slices.Sort(out.ExtraHosts)
	for key, given := range map[string]bool{
		"additional_contexts": len(b.AdditionalContexts) > 0,
		"cache_to":            len(b.CacheTo) > 0,
		"entitlements":        len(b.Entitlements) > 0,
		"platforms":           len(b.Platforms) > 1,
		"privileged":          b.Privileged,
		"secrets":             len(b.Secrets) > 0,
		"ssh":                 len(b.SSH) > 0,
	} {
		if given {
			out.Missing = append(out.Missing, "build."+key)
		}
	}
	slices.Sort(out.Missing)
	return out
}
