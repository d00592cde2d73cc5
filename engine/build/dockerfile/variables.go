package dockerfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/platforms"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/shell"
)

// variables have the form NAME=VALUE. They are shared, and never changed in place.
type variables []string

func (v variables) index(name string) int {
	return slices.IndexFunc(v, func(pair string) bool {
		key, _, _ := strings.Cut(pair, "=")
		return key == name
	})
}

// Get returns the value of a variable.
func (v variables) Get(name string) (string, bool) {
	i := v.index(name)
	if i < 0 {
		return "", false
	}
	_, value, _ := strings.Cut(v[i], "=")
	return value, true
}

// with returns a copy in which name has this value. An existing variable keeps its position.
func (v variables) with(name, value string) variables {
	v = slices.Clone(v)
	if i := v.index(name); i >= 0 {
		v[i] = name + "=" + value
		return v
	}
	return append(v, name+"="+value)
}

const (
	// maxExpanded is how many bytes of text a plan may make. Forty lines of ENV A=$A$A would fill any memory.
	maxExpanded = 16 << 20
	// maxReferences is how often ${ may be in a word. The lexer recurses for each that is inside another.
	maxReferences = 10_000
	// stringSize is what a string takes of a list, in bytes.
	stringSize = 16
)

// charge counts text that the plan has made, and returns an error when that is too much.
func (p *planner) charge(bytes int) error {
	p.expanded += bytes
	if p.expanded > maxExpanded {
		return errors.New("the Dockerfile expands to more than 16 MiB")
	}
	return nil
}

// lookup gives BuildKit's lexer the variables of one word, until its result may be too large.
type lookup struct {
	variables
	word string
	// The result has at most size × copies bytes: ${A//x/y} may copy its replacement for each byte of A.
	size, copies int
}

func (l *lookup) tooLarge() bool { return l.size > maxExpanded/l.copies }

// Get implements shell.EnvGetter.
func (l *lookup) Get(name string) (string, bool) {
	value, ok := l.variables.Get(name)
	l.size += len(value)
	if !l.tooLarge() && strings.Contains(l.word, "${"+name+"//") {
		l.copies *= len(value) + 1
	}
	if l.tooLarge() {
		return "", ok
	}
	return value, ok
}

// Keys implements shell.EnvGetter. The lexer does not call it.
func (*lookup) Keys() []string { return nil }

// process expands the variables in a word, and removes its quotes.
func (p *planner) process(lex *shell.Lex, word string, env variables) (r shell.ProcessWordResult, err error) {
	if strings.Count(word, "${") > maxReferences {
		return r, fmt.Errorf("a text has more than %d variables", maxReferences)
	}
	l := &lookup{variables: env, word: word, size: len(word), copies: 1}
	r, err = lex.ProcessWordWithMatches(word, l)
	if l.tooLarge() {
		return r, p.charge(maxExpanded + 1)
	}
	return r, cmp.Or(err, p.charge(len(r.Result)))
}

func (p *planner) expand(lex *shell.Lex, word string, env variables) (string, error) {
	r, err := p.process(lex, word, env)
	return r.Result, err
}

// expandCommand expands the variables in an instruction, where Docker does that.
func (w *stagePlanner) expandCommand(command instructions.Command) error {
	if c, ok := command.(instructions.SupportsSingleWordExpansion); ok {
		if err := c.Expand(func(word string) (string, error) { return w.expand(w.lex, word, w.s.env) }); err != nil {
			return err
		}
	}
	if c, ok := command.(instructions.SupportsSingleWordExpansionRaw); ok { // heredocs keep their quotes
		lex := shell.NewLex('\\')
		lex.SkipProcessQuotes = true
		return c.ExpandRaw(func(text string) (string, error) { return w.expand(lex, text, w.s.env) })
	}
	return nil
}

// declareGlobals sets the variables that FROM sees: the predefined ones, and the ARGs before the first stage.
func (p *planner) declareGlobals(target string) error {
	p.global = variables{"TARGETSTAGE=" + target}
	for _, side := range []string{"BUILD", "TARGET"} {
		p.global = append(p.global, side+"PLATFORM="+platforms.Format(p.Platform), side+"OS="+p.Platform.OS,
			side+"OSVERSION=", side+"ARCH="+p.Platform.Architecture, side+"VARIANT="+p.Platform.Variant)
	}
	for name, value := range p.Args {
		if p.global.index(name) >= 0 {
			p.global = p.global.with(name, value)
		}
	}
	for _, in := range p.args {
		for _, arg := range in.Command.(*instructions.ArgCommand).Args {
			value, set, err := p.argument(arg, p.global)
			if err != nil {
				return at(in.line, err)
			}
			if set {
				p.global = p.global.with(arg.Key, value)
			}
		}
	}
	return nil
}

// argument returns the value of an ARG: the request's, or its default, or that of the global one.
func (p *planner) argument(arg instructions.KeyValuePairOptional, env variables) (value string, set bool, err error) {
	if value, set = p.Args[arg.Key]; set {
		return value, true, nil
	}
	if arg.Value != nil {
		value, err = p.expand(p.lex, *arg.Value, env)
		return value, true, err
	}
	value, set = p.global.Get(arg.Key)
	return value, set, nil
}

// declare applies an ARG of a stage, and returns its entry in the history.
func (w *stagePlanner) declare(c *instructions.ArgCommand) (string, error) {
	var history strings.Builder
	history.WriteString("ARG")
	for _, arg := range c.Args {
		value, set, err := w.argument(arg, w.s.env)
		if err != nil {
			return "", err
		}
		if !slices.Contains(w.s.args, arg.Key) {
			w.s.args = append(w.s.args, arg.Key)
		}
		history.WriteString(" " + arg.Key)
		if set {
			w.s.env = w.s.env.with(arg.Key, value)
			history.WriteString("=" + value)
		}
	}
	return history.String(), nil
}

// proxies returns the build arguments that commands get without an ARG, in both spellings.
func (w *stagePlanner) proxies() []string {
	var list []string
	for _, upper := range []string{"HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"} {
		lower := strings.ToLower(upper)
		for _, names := range [][2]string{{upper, lower}, {lower, upper}} {
			value, set := w.Args[names[0]]
			if !set {
				value, set = w.Args[names[1]]
			}
			i := w.s.env.index(names[0])
			isFree := i < 0
			if !set {
				value, set = w.Proxies[upper]
				// ARG http_proxy with ENV http_proxy=$http_proxy asks for the proxy, and gives an empty variable.
				isDeclared := slices.Contains(w.s.args, upper) || slices.Contains(w.s.args, lower)
				isFree = isFree || (isDeclared && w.s.env[i] == names[0]+"=")
			}
			if set && isFree {
				list = append(list, names[0]+"="+value)
			}
		}
	}
	return list
}

// Environment returns Env with Proxies, which replace the variables of the same names.
func (r *Run) Environment() []string {
	isReplaced := func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.ContainsFunc(r.Proxies, func(p string) bool { return strings.HasPrefix(p, name+"=") })
	}
	return append(slices.DeleteFunc(slices.Clone(r.Env), isReplaced), r.Proxies...)
}
