package validate

import (
	"regexp"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/apierr"
	"github.com/meshswarm/meshswarm/raft/state"
)

// This file has what secrets and configs have in common: they are named content that services refer to.

// maxContentName is Swarm's limit.
const maxContentName = 64

var contentName = regexp.MustCompile(`^[a-zA-Z0-9]+(?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$`)

// Secret checks a new secret.
func Secret(s swarm.SecretSpec) error {
	if s.Driver == nil {
		return validateContent("secret", s.Name, s.Data, state.MaxSecret, s.Templating)
	}
	switch {
	case s.Driver.Name == "":
		return apierr.Invalid("secret driver must have a name")
	case len(s.Data) > 0:
		return apierr.Invalid("secret %s: its driver %s has its content, so it can be given none", s.Name,
			s.Driver.Name)
	}
	return validateContent("secret", s.Name, []byte("the driver's"), state.MaxSecret, s.Templating)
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
