package compose

import (
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile"
)

// The keys of a swarm reach a task only as secrets. Configs, variables and labels are shown to more users, and are
// stored with a stack's history.

// refuseKeyInConfig refuses a config that has a key. file is empty if its content comes from elsewhere.
func (l *load) refuseKeyInConfig(name, file string, content []byte) {
	key := l.keyFinder().In(file, content)
	if !key.Found() {
		return
	}

	what := "its content"
	if file != "" {
		what = displayPath(file)
	}
	l.errorAbout([]string{"configs", name}, "%w", key.Refusal(what))
}

// refuseKeyInFile refuses an env file or a label file that has a key, and reports whether it has.
func (l *load) refuseKeyInFile(service, section, file string) bool {
	key := l.keyFinder().InFile(file)
	if key.Found() {
		l.errorAbout([]string{"services", service, section}, "%s: %w", section, key.Refusal(displayPath(file)))
	}
	return key.Found()
}

// refuseKeysInValues refuses the variables and build arguments of a service that are keys.
func (l *load) refuseKeysInValues(service string, s types.ServiceConfig) {
	check := func(section string, values types.MappingWithEquals) {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if values[name] == nil {
				continue
			}
			if key := l.keyFinder().In("", []byte(*values[name])); key.Found() {
				l.errorAbout([]string{"services", service, section}, "%s, which everyone who may inspect the service "+
					"or its image could read: pass it as a secret", key.Describe("variable "+name))
			}
		}
	}

	check("environment", s.Environment)
	if s.Build != nil {
		check("build", maps.Clone(s.Build.Args).Resolve(l.lookup))
	}
}

// keyFinder knows this account's passphrases only for its own files. Otherwise a sealed text could test guesses.
func (l *load) keyFinder() keyfile.Finder {
	if l.keys == nil {
		l.keys = &keyfile.Finder{}
		if !l.Sealed {
			*l.keys = keyfile.Local()
		}
	}
	return *l.keys
}
