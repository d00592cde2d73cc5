package validate

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/secrets/secretenv"
	"github.com/meshswarm/meshswarm/state"
)

// validateSecretEnv checks state.LabelSecretEnv against the service's secrets and variables.
func validateSecretEnv(s *swarm.ServiceSpec) error {
	if _, err := state.SecretVariables(state.TaskSpecOf(s).ContainerSpec); err != nil {
		return apierr.Invalid("secrets as variables (label %s): %w", state.LabelSecretEnv, err)
	}
	return nil
}

// checkSecretEnv refuses a secret whose content an environment variable cannot hold. Secrets with a driver or a
// template are checked later, by the task's node.
func checkSecretEnv(v state.View, s *state.Service) error {
	variables, _ := state.SecretVariables(state.TaskSpecOf(&s.Spec).ContainerSpec) // validateSecretEnv has the error
	for _, variable := range variables {
		if secret := v.Secret(variable.Secret.SecretID); secret != nil && secret.Spec.Templating == nil {
			if _, err := secretenv.Value(variable.Name, secret.Spec.Data); err != nil {
				return apierr.Invalid("%w", err)
			}
		}
	}
	return nil
}
