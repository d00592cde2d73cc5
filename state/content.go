package state

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// Swarm's limits for the data of secrets and configs, in bytes, exclusive. cmd/compose/secret_config.go repeats them.
const (
	MaxSecret = 500 << 10
	MaxConfig = 1000 << 10
)

// Annotations implements Content.
func (s *Secret) Annotations() *swarm.Annotations { return &s.Spec.Annotations }

// Annotations implements Content.
func (c *Config) Annotations() *swarm.Annotations { return &c.Spec.Annotations }

// Line implements Content.
func (l *Lineage) Line() *Lineage { return l }

// Contents lists all secrets, or all configs.
func (v View) Contents(k Kind) (out []Content) {
	for _, o := range v.ByIDPrefix(k, "", 0) {
		if c, ok := o.(Content); ok {
			out = append(out, c)
		}
	}
	return out
}

// Uses reports whether a service's spec, which may be nil, refers to a secret or config.
func Uses(s *swarm.ServiceSpec, k Kind, id string) bool {
	if s == nil || s.TaskTemplate.ContainerSpec == nil {
		return false
	}
	c := s.TaskTemplate.ContainerSpec
	if k == KindSecret {
		return slices.ContainsFunc(c.Secrets, func(r *swarm.SecretReference) bool { return r.SecretID == id })
	}
	return slices.ContainsFunc(c.Configs, func(r *swarm.ConfigReference) bool { return r.ConfigID == id })
}

// Exchange makes a service's spec refer to one secret or config instead of another, under the same name. The spec must
// be the caller's own (Clone).
func Exchange(s *swarm.ServiceSpec, k Kind, from, to string) {
	if !Uses(s, k, from) {
		return
	}
	for _, r := range s.TaskTemplate.ContainerSpec.Secrets {
		if k == KindSecret && r.SecretID == from {
			r.SecretID = to
		}
	}
	for _, r := range s.TaskTemplate.ContainerSpec.Configs {
		if k == KindConfig && r.ConfigID == from {
			r.ConfigID = to
		}
	}
}

const (
	// secretDir is the directory for secrets whose target is not an absolute path.
	secretDir = "/run/secrets"

	maxPath     = 4095 // PATH_MAX without the NUL
	maxPathPart = 255  // NAME_MAX
)

// SecretPath is the absolute path of a secret in its container. For a target that cannot be a file, the error says why.
func SecretPath(r *swarm.SecretReference) (string, error) {
	if r.File == nil {
		return "", fmt.Errorf("secret %s has no target", r.SecretName)
	}
	return contentPath(secretDir, r.File.Name)
}

// ConfigPath is the absolute path of a config in its container. For a target that cannot be a file, the error says why.
func ConfigPath(r *swarm.ConfigReference) (string, error) {
	if r.File == nil {
		return "", fmt.Errorf("config %s has no target", r.ConfigName)
	}
	return contentPath("/", r.File.Name)
}

func contentPath(dir, target string) (string, error) {
	wrong := func(why string) (string, error) {
		if len(target) > 100 {
			target = target[:100] + "…"
		}
		return "", fmt.Errorf("invalid target %q: %s", target, why)
	}
	p := target
	if !path.IsAbs(target) {
		p = dir + "/" + target
	}
	if len(p) > maxPath {
		return wrong(fmt.Sprintf("a path has at most %d bytes", maxPath))
	}
	if strings.ContainsFunc(target, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return wrong("a path has no control characters")
	}
	if !namesFile(target) {
		return wrong("it names no file")
	}
	for part := range strings.SplitSeq(target, "/") {
		if len(part) > maxPathPart {
			return wrong(fmt.Sprintf("a name has at most %d bytes", maxPathPart))
		}
	}
	if strings.HasPrefix(path.Clean(strings.TrimLeft(p, "/"))+"/", "../") { // filepath has other rules on Windows
		return wrong("it leads out of the container")
	}
	return path.Clean(p), nil
}

// namesFile reports whether a path ends with the name of a file.
func namesFile(p string) bool {
	if strings.HasSuffix(p, "/") {
		return false
	}
	last := path.Base(p) // "." for an empty path
	return last != "." && last != ".."
}
