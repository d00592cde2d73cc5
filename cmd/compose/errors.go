package compose

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/fvbommel/sortorder"
	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// errorf returns an error with the file and line.
func (f *sourceFile) errorf(line int, format string, args ...any) error {
	return fmt.Errorf("%s:%d: %w", f.name, line, fmt.Errorf(format, args...))
}

// yamlError returns a YAML syntax error with its place, and a hint for common mistakes.
func yamlError(f *sourceFile, text string, err error) error {
	syntax, ok := errors.AsType[*yaml.LoadError](err)
	if !ok || syntax.Mark.Line == 0 {
		return fmt.Errorf("%s: %w", f.name, err)
	}

	at, begin := syntax.Mark.Line, syntax.ContextMark.Line
	what, context := syntax.Message, syntax.ContextMsg
	open := context != "" && at > 1+strings.Count(strings.TrimSpace(text), "\n")
	switch {
	case open: // the construct that began there is not closed
		at = begin
		what += ", " + context
	case begin > 0 && begin != at:
		what += fmt.Sprintf(", %s that begins in line %d", context, begin)
	}
	lines := strings.Split(text, "\n")
	for _, n := range []int{at - 1, at} {
		if n > 0 && n <= len(lines) && strings.ContainsAny(lines[n-1], noBreak) {
			return f.errorf(n, "invalid YAML: there is a no-break space here: write a normal one")
		}
	}
	near := strings.Join(lines[max(0, at-2):min(at, len(lines))], "\n")
	fromParser := context != "" && syntax.Stage == yaml.ParserStage
	structure := open || fromParser
	return f.errorf(at, "invalid YAML: %s (%s)", what, yamlHint(near, structure))
}

// noBreak are spaces that YAML treats as letters. They come from web pages and word processors.
const noBreak = "\u00a0\u2007\u202f\ufeff\u200b"

var tabIndent = lazyregexp.New(`(?m)^ *\t`)

func yamlHint(near string, structure bool) string {
	switch {
	case tabIndent.MatchString(near):
		return "indent with spaces: YAML has no tabs there"
	case strings.Contains(near, "```"):
		return "leave out the lines with ```"
	case structure:
		return "check the indentation, and that each quote and bracket is closed; text with brackets needs quotes"
	}
	return `quote any text that contains ": " or begins with a special character`
}

// checkSections finds files that are not a mapping, and sections (services, networks and so on) that are lists.
func (l *load) checkSections() error {
	if !slices.ContainsFunc(l.sources.files, func(f *sourceFile) bool { return len(f.docs) > 0 }) {
		return fmt.Errorf("%s is empty", l.sources.files[0].name) // it does no harm if another file has content
	}
	var wrong []error
	for _, f := range l.sources.files {
		for _, doc := range f.docs {
			top := root(doc)
			isPlainValue := top.Kind == yaml.ScalarNode && top.Tag != "!!null"
			if top.Kind == yaml.SequenceNode || isPlainValue {
				wrong = append(wrong, f.errorf(top.Line, `a Compose file begins with a key: write "services:"`))
			}
			for _, section := range []string{"services", "jobs", "networks", "volumes", "secrets", "configs"} {
				if v := child(top, section); v != nil && v.Kind == yaml.SequenceNode {
					wrong = append(wrong, f.errorf(v.Line, `%s is a list: write "NAME:" instead of "- NAME"`, section))
				}
			}
		}
	}
	return errors.Join(wrong...)
}

// explainErrors replaces an error of compose-go by all mistakes that it finds in the files, each with its place. If it
// finds none, it returns compose-go's own text.
func (l *load) explainErrors(err error) error {
	var all []error
	for _, f := range l.sources.files {
		for _, doc := range f.docs {
			all = append(all, duplicates(f, doc, map[*yaml.Node]bool{})...)
		}
	}
	if len(all) == 0 {
		all = l.missingExtends()
	}
	if len(all) == 0 {
		l.used = size{}
		for _, config := range l.config.ConfigFiles {
			for _, doc := range l.sources.file(config.Filename).docs {
				all = append(all, l.schemaErrors(doc)...)
			}
		}
	}
	if len(all) == 0 {
		all = joinedErrors(err)
		for i := range all {
			all[i] = l.withPlace(all[i])
		}
	}
	slices.SortStableFunc(all, func(a, b error) int { // by file and line
		switch {
		case sortorder.NaturalLess(a.Error(), b.Error()):
			return -1
		case sortorder.NaturalLess(b.Error(), a.Error()):
			return 1
		}
		return 0
	})
	return l.withUnset(errors.Join(all...))
}

// joinedErrors returns the errors that were joined into one.
func joinedErrors(err error) []error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []error{err}
	}
	var out []error
	for _, one := range joined.Unwrap() {
		out = append(out, joinedErrors(one)...)
	}
	return out
}

// duplicates finds keys that a mapping has twice.
func duplicates(f *sourceFile, n *yaml.Node, seen map[*yaml.Node]bool) (wrong []error) {
	if seen[n] || n.Kind == yaml.AliasNode {
		return nil
	}
	seen[n] = true
	first := map[string]int{}
	for i, c := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 && c.Kind == yaml.ScalarNode {
			if line := first[c.Value]; line > 0 {
				help := "keep one of them"
				if c.Value == "<<" {
					help = "write <<: [*a, *b]"
				}
				wrong = append(wrong,
					f.errorf(c.Line, "%s occurs here a second time, after line %d: %s", c.Value, line, help))
			}
			first[c.Value] = c.Line
		}
		wrong = append(wrong, duplicates(f, c, seen)...)
	}
	return wrong
}

// missingExtends finds services that extend a service that does not exist.
func (l *load) missingExtends() (wrong []error) {
	for _, f := range l.sources.files {
		for _, doc := range f.docs {
			services := child(root(doc), "services")
			for i := 1; services != nil && i < len(services.Content); i += 2 {
				name, file := extended(resolved(services.Content[i]))
				if name == "" || strings.Contains(name+file, "$") {
					continue
				}
				from := f
				if file != "" {
					from = l.sources.file(l.sources.path(file, filepath.Dir(f.path)))
				}
				if from != nil && from.line([]string{"services", name}) == 0 {
					service := services.Content[i-1]
					wrong = append(wrong, f.errorf(service.Line, "service %s extends %s, which is not in %s",
						service.Value, name, from.name))
				}
			}
		}
	}
	return wrong
}

var modelPath = lazyregexp.New(`\b(?:services|networks|volumes|secrets|configs)(?:\.[\w-]+|\[[\w.-]+\])+`)

var mapPath = lazyregexp.New(`'(?:services|networks|volumes|secrets|configs)\[[^']*'`)

// withPlace adds file and line to compose-go's error, if its text names a place in the model. Only the wording of the
// result depends on that text.
func (l *load) withPlace(err error) error {
	text := strings.TrimPrefix(err.Error(), "decoding failed due to the following error(s):\n\n")
	for _, f := range l.config.ConfigFiles {
		text = strings.ReplaceAll(text, "validating "+f.Filename+": ", "")
	}
	text = mapPath.ReplaceAllStringFunc(text, func(path string) string { // 'services[a].user' becomes services.a.user:
		return strings.NewReplacer("[", ".", "]", "", "'", "").Replace(path) + ":"
	})
	text = strings.NewReplacer("error while interpolating ", "", "failed to cast to expected type: ", "").Replace(text)
	path := modelPath.FindString(text)
	at := ""
	if path != "" {
		at = l.sources.position(strings.FieldsFunc(path,
			func(r rune) bool { return strings.ContainsRune(".[]", r) })...)
	}
	var number *strconv.NumError
	var open *template.InvalidTemplateError
	switch {
	case errors.As(err, &number):
		return fmt.Errorf("%s%s: %q is not a number", at, path, number.Num)
	case errors.As(err, &open):
		return fmt.Errorf(`%s%s: %q: a variable is written ${NAME}, and a "$" that is text "$$"`, at, path,
			open.Template)
	case text == "cannot override "+path && strings.HasSuffix(path, webKey):
		return fmt.Errorf("%s%s: make it a list in all files, or replace it with `%s: !override`", at, text, webKey)
	}
	return fmt.Errorf("%s%s", at, text)
}
