package compose

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Variable is a variable that the files use, or pass through to a service. ${NAME:-} does not count,
// because it says that the variable may be missing.
type Variable struct {
	Name string
	// At is the file and line of its first use, as the prefix of a message.
	At string
	// IsSet is also true if the value is empty. HasValue is true only if the files would say something else without it.
	IsSet, HasValue bool
	// Default is its default, if all uses have the same one, and that is plain text.
	Default string
	// Services are the keys of the services that use it. IsShared is set if something else does: a volume, say, or a
	// service that another one extends.
	Services []string
	IsShared bool
}

// Remedy says how to go on after a variable was lost. value stands for its default, and is quoted for a shell.
func Remedy(name, value string) string {
	if value == "" {
		return "set it, in .env or the environment, or deploy once with " + name + "= to do without it"
	}
	return "set it, in .env or the environment, or deploy once with " + name + "=" + value + " to use its default"
}

// lookup is what a variable was when the files asked for it.
type lookup struct {
	value string
	isSet bool
}

// noteLookup remembers what a variable was. Included files have their own variables, and one value is enough.
func (l *load) noteLookup(name, value string, isSet bool) {
	l.asked[name] = true
	if l.lookedUp == nil {
		l.lookedUp = map[string]lookup{}
	}

	earlier := l.lookedUp[name]
	l.lookedUp[name] = lookup{value: cmp.Or(earlier.value, value), isSet: earlier.isSet || isSet}
}

// Both patterns also match $$, so that an escaped dollar sign begins no variable.
var (
	// plainUse matches $NAME and ${NAME}.
	plainUse = lazyregexp.New(`\$\$|\$\{([A-Za-z_]\w*)\}|\$([A-Za-z_]\w*)`)
	// defaultUse matches ${NAME:-DEFAULT} and ${NAME-DEFAULT}, up to the brace or to a variable in the default.
	defaultUse = lazyregexp.New(`\$\$|\$\{([A-Za-z_]\w*):?-([^$}]*)(\}?)`)
)

// variableFinder collects the variables of the files.
type variableFinder struct {
	*load
	found map[string]Variable
	// extended has the keys of the services that others extend.
	extended map[string]bool
}

// findVariables returns the variables of the files, sorted by name.
func (l *load) findVariables() (all []Variable) {
	f := &variableFinder{load: l, found: map[string]Variable{}, extended: map[string]bool{}}
	for _, file := range l.sources.files {
		for _, doc := range file.docs {
			f.inDocument(file.name, root(doc))
		}
	}

	for _, service := range slices.Sorted(maps.Keys(l.project.Services)) {
		f.inBareNames(service)
	}

	for _, name := range slices.Sorted(maps.Keys(f.found)) {
		v := f.found[name]
		v.IsShared = v.IsShared || slices.ContainsFunc(v.Services, func(key string) bool { return f.extended[key] })
		all = append(all, v)
	}
	return all
}

func (f *variableFinder) inDocument(file string, top *yaml.Node) {
	for key, section := range entriesOf(top) {
		switch {
		case key == "name", strings.HasPrefix(key, "x-"): // an anchor counts where it is used
		case key == "services":
			for service, n := range entriesOf(section) {
				base := child(n, "extends")
				f.extended[scalar(base)] = true
				f.extended[scalar(child(base, "service"))] = true
				f.inNode(file, service, n, map[*yaml.Node]bool{})
			}
		default:
			f.inNode(file, "", section, map[*yaml.Node]bool{})
		}
	}
}

// inBareNames adds the variables that a service's environment names without a value.
func (f *variableFinder) inBareNames(service string) {
	for name, w := range (&gapFinder{load: f.load, service: service}).pairs("environment") {
		if w.isBare {
			value, isSet := f.lookup(name)
			f.noteLookup(name, value, isSet)
			f.add(name, service, w.at, "")
		}
	}
}

// entriesOf yields the keys and values of a mapping, in their order. What a "<<" merges has the key "".
func entriesOf(n *yaml.Node) iter.Seq2[string, *yaml.Node] {
	return func(yield func(string, *yaml.Node) bool) {
		if n == nil {
			return
		}

		content := resolved(n).Content
		for i := 0; i+1 < len(content); i += 2 {
			if !yield(strings.TrimPrefix(content[i].Value, "<<"), content[i+1]) {
				return
			}
		}
	}
}

// inNode adds the variables below a node. service is "" outside the services.
func (f *variableFinder) inNode(file, service string, n *yaml.Node, seen map[*yaml.Node]bool) {
	n = resolved(n)
	if seen[n] {
		return
	}
	seen[n] = true

	for _, m := range plainUse.FindAllStringSubmatch(n.Value, -1) {
		f.add(m[1]+m[2], service, placeIn(file, n), "")
	}
	for _, m := range defaultUse.FindAllStringSubmatch(n.Value, -1) {
		if isNested := m[3] == ""; isNested {
			f.add(m[1], service, placeIn(file, n), "")
		} else if m[2] != "" {
			f.add(m[1], service, placeIn(file, n), m[2])
		}
	}
	for _, c := range n.Content {
		f.inNode(file, service, c, seen)
	}
}

// add records one use of a variable. fallback is its default there, or "".
func (f *variableFinder) add(name, service, at, fallback string) {
	got, isUsed := f.lookedUp[name]
	if !isUsed {
		return
	}

	v, isKnown := f.found[name]
	if !isKnown {
		v = Variable{Name: name, At: at, IsSet: got.isSet, Default: fallback}
	}

	v.HasValue = v.HasValue || (got.value != "" && got.value != fallback)
	if fallback != v.Default {
		v.Default = ""
	}

	if service == "" {
		v.IsShared = true
	} else if !slices.Contains(v.Services, service) {
		v.Services = append(v.Services, service)
	}
	f.found[name] = v
}
