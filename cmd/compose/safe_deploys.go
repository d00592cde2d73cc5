package compose

import (
	"maps"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lib/spelling"
)

// safeDeploysKey is the top-level key for Stack.SafeDeploys.
const safeDeploysKey = "x-safe-deploys"

// safeDeploys returns the value of safeDeploysKey, or nil if the files have none.
func (l *load) safeDeploys() *bool {
	for _, key := range slices.Sorted(maps.Keys(l.model)) {
		if key != safeDeploysKey && spelling.Distance(strings.ToLower(key), safeDeploysKey) <= 2 {
			l.noteAt([]string{key}, "%s has no effect (did you mean %s?)", key, safeDeploysKey)
		}
	}
	value, given := l.model[safeDeploysKey]
	if !given {
		return nil
	}
	switch v := value.(type) {
	case bool:
		return &v
	case string: // as every variable is
		if word := strings.ToLower(v); word == "true" || word == "false" {
			return new(word == "true")
		}
	}
	l.errorAt([]string{safeDeploysKey}, "%s: write true or false", safeDeploysKey)
	return nil
}

// noteStraySafeDeploys points out a safeDeploysKey in a service, since Compose accepts any key with "x-".
func (l *load) noteStraySafeDeploys(service string) {
	if _, stray := l.project.Services[service].Extensions[safeDeploysKey]; stray {
		l.noteAbout([]string{"services", service, safeDeploysKey},
			"%s has no effect in a service: write it at the top level, for the whole stack", safeDeploysKey)
	}
}
