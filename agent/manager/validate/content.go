package validate

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// This file has what secrets and configs have in common: they are named content that services refer to.

// maxContentName is Swarm's limit.
const maxContentName = 64

var contentName = lazyregexp.New(`^[a-zA-Z0-9]+(?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$`)

// Secret checks a new secret.
func Secret(s swarm.SecretSpec) error {
	if s.Driver == nil && s.Labels[state.LabelProjectPath] != "" {
		return validateContent("secret", s.Name, s.Data, state.MaxArchive, s.Templating)
	} else if s.Driver == nil {
		return validateContent("secret", s.Name, s.Data, state.MaxSecret, s.Templating)
	}
	if domain, isCertificate := state.CertificateDomain(&s); isCertificate {
		if err := certificate(s, domain); err != nil {
			return apierr.Invalid("secret %s: %w", s.Name, err)
		}
	}

	switch {
	case s.Driver.Name == "":
		return apierr.Invalid("secret driver must have a name")
	case len(s.Data) > 0:
		return apierr.Invalid("secret %s: its driver %s provides the content, so you cannot supply any", s.Name,
			s.Driver.Name)
	}
	return validateContent("secret", s.Name, []byte("the driver's"), state.MaxSecret, s.Templating)
}

// certificate checks a secret that holds a certificate for tasks.
func certificate(s swarm.SecretSpec, domain string) error {
	host, err := sitespec.ParseCertificateDomain(domain)
	switch {
	case err != nil:
		return err
	case host != domain:
		return fmt.Errorf("write its domain as %s", host)
	case len(s.Data) > 0:
		return errors.New("it holds a certificate, which the swarm renews by itself")
	case s.Templating != nil, len(s.Driver.Options) > 0:
		return errors.New("it holds a certificate, and so takes no template driver and no options")
	}
	return nil
}

// Config checks a new config.
func Config(c swarm.ConfigSpec) error {
	return validateContent("config", c.Name, c.Data, state.MaxConfig, c.Templating)
}

func validateContent(kind, name string, data []byte, limit int, templating *swarm.Driver) error {
	switch {
	case name == "":
		return apierr.Invalid("name must be provided")
	case len(name) > maxContentName || !contentName.MatchString(name):
		return apierr.Invalid("invalid name, only %d [a-zA-Z0-9-_.] characters allowed, and the start and end "+
			"character must be [a-zA-Z0-9]", maxContentName)
	case len(data) == 0 || len(data) >= limit:
		return apierr.Invalid("%s data must be larger than 0 and less than %d bytes", kind, limit)
	case templating == nil:
		return nil
	case templating.Name != state.TemplateDriver:
		return apierr.Invalid("unrecognized template driver: %q: there is only %s", templating.Name,
			state.TemplateDriver)
	}
	if err := state.CheckContent(string(data)); err != nil {
		return apierr.Invalid("%s %s is not a template: %w", kind, name, err)
	}
	return nil
}

// sortedSecrets and sortedConfigs sort references by target: the docker command sends them in random order, and that
// must not replace tasks.
func sortedSecrets(in []*swarm.SecretReference) []*swarm.SecretReference {
	return slices.SortedStableFunc(slices.Values(in), func(a, b *swarm.SecretReference) int {
		if a == nil || b == nil || a.File == nil || b.File == nil {
			return 0 // rejected later
		}
		return cmp.Compare(a.File.Name, b.File.Name)
	})
}

func sortedConfigs(in []*swarm.ConfigReference) []*swarm.ConfigReference {
	return slices.SortedStableFunc(slices.Values(in), func(a, b *swarm.ConfigReference) int {
		if a == nil || b == nil || a.File == nil || b.File == nil {
			return 0
		}
		return cmp.Compare(a.File.Name, b.File.Name)
	})
}

// validateReferences checks a container's secrets and configs by themselves: each has a file of its own.
func validateReferences(c *swarm.ContainerSpec) error {
	files := fileTargets{}
	for _, r := range c.Secrets {
		switch {
		case r == nil || r.SecretID == "" || r.SecretName == "":
			return apierr.Invalid("malformed secret reference")
		case r.File == nil:
			return apierr.Invalid("malformed secret reference, no target provided")
		case r.File.Name == "":
			return apierr.Invalid("malformed file secret reference, invalid target file name provided")
		}
		if state.IsSeed(r) {
			if err := validateSeed(c, r); err != nil {
				return err
			}
			continue
		}
		path, err := state.SecretPath(r)
		if err := files.add("secret", r.SecretName, path, r.File, err); err != nil {
			return err
		}
	}
	for _, r := range c.Configs {
		switch {
		case r == nil || r.ConfigID == "" || r.ConfigName == "":
			return apierr.Invalid("malformed config reference")
		case r.Runtime != nil:
			return apierr.NotSupported("config %s: a runtime config (a credential spec) is for Windows containers, "+
				"which are not supported", r.ConfigName)
		case r.File == nil:
			return apierr.Invalid("malformed config reference, no target provided")
		case r.File.Name == "":
			return apierr.Invalid("malformed file config reference, invalid target file name provided")
		}
		path, err := state.ConfigPath(r)
		if err := files.add("config", r.ConfigName, path, (*swarm.SecretReferenceFileTarget)(r.File), err); err != nil {
			return err
		}
	}
	for _, m := range c.Mounts {
		if f, taken := files[m.Target]; taken {
			return apierr.Invalid("%s has the same target as a mount: %q", f.who, m.Target)
		}
	}
	return nil
}

// validateSeed checks a seed, a secret with the files that a volume starts with: it must be the only seed of a mount.
func validateSeed(c *swarm.ContainerSpec, r *swarm.SecretReference) error {
	if _, err := state.SecretPath(r); err != nil {
		return apierr.Invalid("secret %s: %w", r.SecretName, err)
	}
	for _, m := range c.Mounts {
		if state.SeedOf(c, m) == r {
			return nil
		}
	}
	return apierr.Invalid("secret %s has a project's files for the volume at %s, and no volume there takes them: "+
		"remove the secret, too, or deploy the stack again", r.SecretName, r.File.Name)
}

// fileTargets are the paths inside a container that are taken, with what is mounted there.
type fileTargets map[string]fileTarget

type fileTarget struct {
	who     string
	archive bool // it may be a directory
}

func (f fileTargets) add(kind, name, path string, at *swarm.SecretReferenceFileTarget, err error) error {
	who := kind + " " + name
	archive := kind == "secret" && at.Mode == state.ArchiveMode
	if err != nil {
		return apierr.Invalid("%s: %w", who, err)
	}
	for _, id := range []string{at.UID, at.GID} {
		_, err := strconv.ParseUint(id, 10, 32)
		malformed := id != "" && err != nil
		if malformed || id == strconv.Itoa(math.MaxUint32) {
			return apierr.Invalid("%s: invalid uid or gid %q: it must be a number", who, id)
		}
	}
	for other, owner := range f {
		switch {
		case other == path:
			return apierr.Invalid("%s references '%s' and '%s' have a conflicting target: '%s'",
				kind, strings.TrimPrefix(owner.who, kind+" "), name, path)
		case strings.HasPrefix(other, path+"/") && !archive, strings.HasPrefix(path, other+"/") && !owner.archive:
			return apierr.Invalid("the targets %s of %s and %s of %s conflict: one path is inside the other, which "+
				"is a file",
				other, owner.who, path, who)
		}
	}
	f[path] = fileTarget{who, archive}
	return nil
}

// checkReferences checks that the secrets and configs that a container refers to exist, by ID and name.
func checkReferences(v state.View, c *swarm.ContainerSpec) error {
	var secrets, configs []string
	for _, r := range c.Secrets {
		if s := v.Secret(r.SecretID); s == nil || !matchesName(s, r.SecretName) {
			secrets = append(secrets, r.SecretName)
		}
	}
	for _, r := range c.Configs {
		if o := v.Config(r.ConfigID); o == nil || !matchesName(o, r.ConfigName) {
			configs = append(configs, r.ConfigName)
		}
	}
	if err := missing("secret", secrets); err != nil {
		return err
	}
	return missing("config", configs)
}

// matchesName reports whether a reference may use this name. Services still refer to an old version by the name that it
// had.
func matchesName(o state.Content, name string) bool {
	return o.Annotations().Name == name || (name != "" && o.Line().Name == name)
}

func missing(kind string, names []string) error {
	switch len(names) {
	case 0:
		return nil
	case 1:
		return apierr.Invalid("%s not found: %s", kind, names[0])
	}
	return apierr.Invalid("%ss not found: %s", kind, strings.Join(names, ", "))
}
