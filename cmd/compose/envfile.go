package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

const (
	maxEnvFile  = 1 << 20
	maxVariable = 1 << 20 // bytes of a variable's value after interpolation
)

// What users should know about a value. Each note appears once per file.
const (
	keptDollar = `a "$" is kept as text if it names no variable that is set (in single quotes it always is)`
	keptQuote  = "the quote at the beginning is not closed at the end, so it is part of the value"
	oneDollar  = `"$$" stands for one "$" (in single quotes both stay)`
	cutComment = `the text after " #" is a comment (in quotes it is part of the value)`
	noValue    = "a line without \"=\" takes its value from the environment, which has none"
)

// envFile is an env file that is being parsed, in the format of docker compose: quotes, comments, and variables in
// values. Text that this format would lose is kept as it is written, as `docker stack deploy` does, or it gets a note.
type envFile struct {
	path string
	// lookup finds variables that are set elsewhere. They take precedence over those of the file.
	lookup template.Mapping
	values map[string]string
	total  int
	notes  map[string]*envNote
}

// envNote is one of the notes above, with the first line where it applies, and the variables.
type envNote struct {
	line  int
	names map[string]bool
	first []string // the names that the note shows
}

const maxSaid = 8

// readEnvFile adds a file's variables to values, and returns notes on them.
func readEnvFile(path string, lookup template.Mapping, values map[string]string) ([]string, error) {
	text, err := readLimited(path, maxEnvFile)
	if err != nil {
		return nil, err
	}
	return parseEnvFile(path, text, lookup, values)
}

// ParseVariables returns the NAME=VALUE pairs of a text that is written like an env file, and notes on them. name is
// for messages.
func ParseVariables(name, text string) (pairs, notes []string, err error) {
	values := map[string]string{}
	notes, err = parseEnvFile(name, []byte(text), func(string) (string, bool) { return "", false }, values)
	for key, value := range values {
		pairs = append(pairs, key+"="+value)
	}
	return pairs, notes, err
}

func parseEnvFile(path string, text []byte, lookup template.Mapping, values map[string]string) ([]string, error) {
	text, err := decoded(path, text)
	if err != nil {
		return nil, err
	}
	f := &envFile{path: path, lookup: lookup, values: values, notes: map[string]*envNote{}}
	var wrong []error
	for line, rest := 1, string(text); rest != ""; {
		statement := firstStatement(rest)
		if err := f.add(line, strings.TrimSpace(statement)); err != nil {
			wrong = append(wrong, fmt.Errorf("%s:%d: %w", displayPath(path), line, err))
		}
		line += strings.Count(statement, "\n")
		rest = rest[len(statement):]
	}
	return f.noteTexts(), errors.Join(wrong...)
}

// firstStatement returns the first line of a text, or several if a quoted value continues.
func firstStatement(text string) string {
	line := text
	if i := strings.IndexByte(text, '\n'); i >= 0 {
		line = text[:i+1]
	}
	start := valueStart(line)
	if start < 0 || strings.HasPrefix(strings.TrimSpace(line), "#") {
		return line
	}
	end := closingQuote(text[start:])
	if end < 0 {
		return line
	}
	rest, after, _ := strings.Cut(text[start+end+1:], "\n")
	if !ended(rest) {
		return line
	}
	return text[:len(text)-len(after)]
}

// valueStart is where a line's value begins, -1 if it has none.
func valueStart(line string) int {
	i := strings.IndexAny(line, "=:")
	if i < 0 {
		return -1
	}
	return len(line) - len(strings.TrimLeftFunc(line[i+1:], unicode.IsSpace))
}

// closingQuote is where a quoted value ends, -1 if it does not end or is not quoted.
func closingQuote(value string) int {
	if value == "" || (value[0] != '"' && value[0] != '\'') {
		return -1
	}
	for i := 1; i < len(value); i++ {
		switch value[i] {
		case '\\':
			i++
		case value[0]:
			return i
		}
	}
	return -1
}

// ended reports whether nothing but a comment follows a quoted value.
func ended(rest string) bool {
	rest = strings.TrimSpace(rest)
	return rest == "" || rest[0] == '#'
}

// variableName matches what docker compose accepts as a name.
var variableName = lazyregexp.New(`^[\pL\pN_.\-\[\]]+$`)

// add parses one statement: NAME=value, NAME: value, or only NAME.
func (f *envFile) add(line int, text string) error {
	if text == "" || text[0] == '#' {
		return nil
	}
	if after, ok := strings.CutPrefix(text, "export"); ok && strings.TrimLeftFunc(after, unicode.IsSpace) != after {
		text = strings.TrimLeftFunc(after, unicode.IsSpace)
	}
	name, value := text, ""
	separator := strings.IndexAny(text, "=:")
	if separator >= 0 {
		name = strings.TrimSpace(text[:separator])
		value = strings.TrimSpace(text[separator+1:])
	}
	if !variableName.MatchString(name) {
		return errors.New("this is not a variable: write NAME=value, and put a value of several lines in quotes")
	}
	if separator < 0 {
		inherited, there := f.lookup(name)
		if there {
			f.values[name] = inherited
		} else {
			f.note(line, name, noValue)
		}
		return nil
	}
	read, err := f.value(line, name, value)
	f.values[name] = read
	return err
}

// value parses what follows "=".
func (f *envFile) value(line int, name, text string) (string, error) {
	end := closingQuote(text)
	switch quoted := text != "" && strings.ContainsRune(`'"`, rune(text[0])); {
	case quoted && (end < 0 || !ended(text[end+1:])):
		f.note(line, name, keptQuote)
		return text, nil
	case quoted:
		text = text[:end+1]
	default:
		value, comment, _ := strings.Cut(text, " #")
		if comment != "" && !unicode.IsSpace(rune(comment[0])) {
			f.note(line, name, cutComment)
		}
		text = strings.TrimSpace(value)
	}
	if !strings.Contains(text, "$") || text[0] == '\'' {
		return f.parse(text)
	}
	if strings.Count(text, "${") > maxNested {
		return "", fmt.Errorf("%s has more than %d variables", name, maxNested)
	}
	escaped, grown := f.escape(line, name, text)
	f.total += grown
	if grown > maxVariable || f.total > maxText {
		return "", fmt.Errorf("with its variables replaced %s has more than %d KiB", name, maxVariable>>10)
	}
	value, err := f.parse(escaped)
	if _, ok := errors.AsType[*template.InvalidTemplateError](err); ok { // "${" without a name or without "}"
		f.note(line, name, keptDollar)
		return f.parse(replaceDollars(text, anyDollar, func([]string) string { return "$$" }))
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return value, nil
}

func (f *envFile) parse(value string) (string, error) {
	out, err := dotenv.UnmarshalWithLookup("V="+value, f.find)
	return out["V"], err
}

// find looks a variable up, first among those set elsewhere, then in the file.
func (f *envFile) find(name string) (string, bool) {
	if value, there := f.lookup(name); there {
		return value, true
	}
	value, there := f.values[name]
	return value, there
}

// meaningful matches a "$" that compose-go interprets, with the variable's name and whether nothing else is in the
// braces.
var (
	meaningful = lazyregexp.New(`^\$(?:\$|([A-Za-z_][A-Za-z0-9_]*)|\{([A-Za-z_][A-Za-z0-9_]*)(\}?))`)
	anyDollar  = lazyregexp.New(`^\$`)
)

// escape doubles the "$" of variables that are not set, so that it is kept. It also returns how long the value can
// become.
func (f *envFile) escape(line int, name, text string) (escaped string, grown int) {
	grown = len(text)
	return replaceDollars(text, meaningful, func(m []string) string {
		if m[0] == "$$" {
			f.note(line, name, oneDollar)
			return m[0]
		}
		value, there := f.find(m[1] + m[2])
		grown += len(value)
		hasDefault := m[2] != "" && m[3] == "" // as in ${NAME:-…}
		if there || hasDefault {
			return m[0]
		}
		f.note(line, name, keptDollar)
		return "$" + m[0]
	}), grown
}

// replaceDollars replaces what begins with a "$" and matches. In double quotes, a "$" after a backslash is already
// text.
func replaceDollars(text string, match *lazyregexp.Regexp, by func([]string) string) string {
	var out strings.Builder
	for i := 0; i < len(text); {
		if text[0] == '"' && text[i] == '\\' && i+1 < len(text) {
			out.WriteString(text[i : i+2])
			i += 2
			continue
		}
		if text[i] == '$' {
			if m := match.FindStringSubmatch(text[i:]); m != nil {
				out.WriteString(by(m))
				i += len(m[0])
				continue
			}
		}
		out.WriteByte(text[i])
		i++
	}
	return out.String()
}

func (f *envFile) note(line int, name, what string) {
	n := f.notes[what]
	if n == nil {
		n = &envNote{line: line, names: map[string]bool{}}
		f.notes[what] = n
	}
	if !n.names[name] && len(n.first) < maxSaid {
		n.first = append(n.first, name)
	}
	n.names[name] = true
}

// noteTexts are the notes in the order of their lines.
func (f *envFile) noteTexts() []string {
	out := slices.SortedFunc(maps.Keys(f.notes), func(a, b string) int {
		return cmp.Or(f.notes[a].line-f.notes[b].line, strings.Compare(a, b))
	})
	for i, what := range out {
		n := f.notes[what]
		names := strings.Join(n.first, ", ")
		if more := len(n.names) - len(n.first); more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		out[i] = fmt.Sprintf("%s:%d: %s: %s", displayPath(f.path), n.line, names, what)
	}
	return out
}
