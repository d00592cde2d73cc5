package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// LabelSecretEnv gives tasks secrets as variables, too: VARIABLE=SECRET, or several with commas. SECRET is the target
// or the name of one of the service's secrets. It is passed to the containers.
const LabelSecretEnv = "meshswarm.secrets.env"

var variableName = lazyregexp.New(`^[[:alpha:]_][[:alnum:]_.]*$`)

// ParseSecretEnv returns the secrets in a value of LabelSecretEnv, by variable. An error does not repeat what follows a
// name: a user may have written the secret's content there.
func ParseSecretEnv(value string) (map[string]string, error) {
	out := map[string]string{}
	if value == "" {
		return out, nil
	}
	for pair := range strings.SplitSeq(value, ",") {
		name, secret, _ := strings.Cut(strings.TrimSpace(pair), "=")
		switch {
		case !variableName.MatchString(name):
			return nil, fmt.Errorf("%q is not the name of a variable: write VARIABLE=SECRET", name)
		case secret == "":
			return nil, fmt.Errorf("variable %s has no secret: write %[1]s=SECRET", name)
		case out[name] != "":
			return nil, fmt.Errorf("variable %s is given twice", name)
		}
		out[name] = secret
	}
	return out, nil
}

// FormatSecretEnv is the reverse of ParseSecretEnv.
func FormatSecretEnv(secrets map[string]string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(secrets)) {
		pairs = append(pairs, name+"="+secrets[name])
	}
	return strings.Join(pairs, ",")
}

// FindSecret returns the reference whose target is word, or else the reference to the secret named word; nil if there
// is none.
func FindSecret(all []*swarm.SecretReference, word string) (named *swarm.SecretReference) {
	for _, r := range all {
		switch {
		case r == nil || r.File == nil:
		case r.File.Name == word:
			return r
		case r.SecretName == word && named == nil:
			named = r
		}
	}
	return named
}

// SecretVariable is a secret that tasks get as a variable.
type SecretVariable struct {
	Name   string
	Secret *swarm.SecretReference
}

// SecretVariables returns the secrets that a revision's container gets as variables, sorted by the variable's name.
func SecretVariables(c *swarm.ContainerSpec) (out []SecretVariable, err error) {
	secrets, err := ParseSecretEnv(c.Labels[LabelSecretEnv])
	for _, name := range slices.Sorted(maps.Keys(secrets)) {
		r := FindSecret(c.Secrets, secrets[name])
		if r == nil {
			return nil, fmt.Errorf("variable %s names a secret that the service does not have: add the secret, or "+
				"remove the variable", name)
		}
		if slices.ContainsFunc(c.Env, func(e string) bool { return strings.HasPrefix(e, name+"=") }) {
			return nil, fmt.Errorf("variable %s has a value and a secret: keep one of them", name)
		}
		out = append(out, SecretVariable{name, r})
	}
	return out, err
}

// HasSecretVariables reports whether the tasks of a revision's spec get secrets as variables.
func HasSecretVariables(spec *swarm.TaskSpec) bool {
	return spec.ContainerSpec != nil && spec.ContainerSpec.Labels[LabelSecretEnv] != ""
}
