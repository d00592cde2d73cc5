package compose

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
)

// substitute replaces the variables in a text. It remembers those that are not set, and stops when the result becomes
// too large.
func (l *load) substitute(text string, values template.Mapping) (string, error) {
	if !strings.Contains(text, "$") || l.tooLarge != nil {
		return text, l.tooLarge
	}
	if strings.Count(text, "${") > maxNested {
		return "", fmt.Errorf("a text with more than %d variables", maxNested)
	}
	own := func(name string) (string, bool) {
		if name == projectVariable {
			return l.Stack, true
		}
		value, there := values(name)
		l.noteLookup(name, value, there)
		if right, ok := l.sources.included[[2]string{name, value}]; ok && there && l.env[name] != value {
			return right, true
		}
		return value, there
	}
	out, err := template.SubstituteWithOptions(text, own, template.WithoutLogging, template.WithReplacementFunction(
		func(part string, m template.Mapping, c *template.Config) (string, error) {
			value, found, err := template.DefaultReplacementAppliedFunc(part, m, c)
			if name := strings.Trim(part, "${}"); !found && err == nil && !slices.Contains(l.unset, name) {
				l.unset = append(l.unset, name)
			}
			return value, err
		}))
	l.used.add(size{portCount(out), len(out)})
	if l.used.text > maxValues || l.used.nodes > maxNodes {
		l.tooLarge = fmt.Errorf("the variables expand to more than %d MiB of text or %d ports", maxValues>>20, maxNodes)
		return "", l.tooLarge
	}
	return out, err
}

// maxValues is how much text the variables may produce, in bytes. compose-go copies it about twenty times.
const maxValues = 6 << 20

// maxNested is how many ${…} a text may have, because compose-go reads the rest of the text again for each.
const maxNested = 200

// unsetNotes returns a note for each variable that is not set, with the place where it is used, in the order of the
// files.
func (l *load) unsetNotes() []string {
	type note struct {
		file, line int
		text       string
	}
	var all []note
	for _, name := range l.unset {
		n := note{text: fmt.Sprintf("variable %s is not set: it is replaced by an empty string", name)}
		n.file, n.line = l.sources.firstUse(name)
		if n.line > 0 {
			n.text = fmt.Sprintf("%s:%d: %s", l.sources.files[n.file].name, n.line, n.text)
		}
		all = append(all, n)
	}
	slices.SortFunc(all, func(a, b note) int {
		return cmp.Or(a.file-b.file, a.line-b.line, strings.Compare(a.text, b.text))
	})
	var out []string
	for _, n := range all {
		out = append(out, n.text)
	}
	return out
}

// noteValue adds a note on values, or on the files that they come from.
func (l *load) noteValue(format string, args ...any) {
	l.notes = append(l.notes, fmt.Sprintf(format, args...))
}

// valueNotes returns all notes on values.
func (l *load) valueNotes() []string { return slices.Concat(l.unsetNotes(), l.notes, l.sources.notes) }

// withUnset adds the notes on unset variables to an error, because they may be its cause.
func (l *load) withUnset(err error) error {
	var all []error
	for _, note := range l.unsetNotes() {
		all = append(all, errors.New(note))
	}
	return errors.Join(append(all, err)...)
}
