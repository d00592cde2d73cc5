package compose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

// secretEnvKey, in a service's reference to a secret, names a variable that gets the secret, too.
const secretEnvKey = "x-env"

var secretVariable = lazyregexp.New(`^[[:alpha:]_][[:alnum:]_.]*$`)

// containerLabels returns the labels of a service's containers, with the one for its secrets as variables.
func containerLabels(l *load, service string, s *types.ServiceConfig) map[string]string {
	labels := l.stack.labels(s.Labels)
	var pairs []string
	for _, r := range lastOfEach(l, s.Secrets, func(r types.ServiceSecretConfig) string { return r.Source }) {
		value, there := r.Extensions[secretEnvKey]
		if name, _ := value.(string); secretVariable.MatchString(name) {
			pairs = append(pairs, name+"="+cmp.Or(r.Target, r.Source))
		} else if there {
			l.errorAbout([]string{"services", service, "secrets"},
				"secret %s: %s is the name of one variable, such as DB_PASSWORD", r.Source, secretEnvKey)
		}
	}
	if len(pairs) == 0 {
		return labels
	}
	if written := labels[state.LabelSecretEnv]; written != "" {
		pairs = append(pairs, written)
	}
	slices.Sort(pairs)
	labels[state.LabelSecretEnv] = strings.Join(pairs, ",")
	return labels
}
