package command

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/internal/spelling"
)

// StopsAtArgument lists the commands that do not parse anything after their first argument, because it belongs to the
// container.
var StopsAtArgument = []string{"meshswarm service create", "meshswarm service exec", "meshswarm exec", "meshswarm run"}

// Arrange rewrites a command line into the one form that urfave/cli parses reliably: at each level all flags first and
// by their long names ("--publish=8080:80"), then "--" and the arguments. It accepts what the docker command's parser
// accepts (flags after arguments, "-p8080:80", "-p=8080:80", "-dq", "--"), and fails with the same messages for unknown
// flags and missing values.
func Arrange(app *cli.App, args []string) ([]string, error) {
	if len(args) == 0 {
		return []string{app.Name}, nil
	}
	r := Reader{path: app.Name, Flags: app.Flags, commands: app.Commands, rest: otherWords(args[1:])}
	out, err := r.read()
	return append([]string{args[0]}, out...), err
}

// otherWords translates what users of the docker command try first: "help COMMAND" and "--version".
func otherWords(args []string) []string {
	switch {
	case len(args) > 0 && args[0] == "help":
		return append(slices.Clone(args[1:]), "--help")
	case len(args) == 1 && (args[0] == "--version" || args[0] == "-v"):
		return []string{"version"}
	}
	return args
}

// Reader parses the command line of one level of commands.
type Reader struct {
	path     string
	Flags    []cli.Flag
	commands []*cli.Command
	rest     []string

	out       []string
	arguments []string
}

func (r *Reader) read() ([]string, error) {
	for len(r.rest) > 0 {
		arg := r.rest[0]
		r.rest = r.rest[1:]
		switch {
		case arg == "--":
			r.arguments = append(r.arguments, r.rest...)
			r.rest = nil
		case strings.HasPrefix(arg, "--"):
			if help, err := r.long(arg[2:]); help || err != nil {
				return append(r.out, "--help"), err
			}
		case strings.HasPrefix(arg, "-") && arg != "-":
			if help, err := r.short(arg[1:]); help || err != nil {
				return append(r.out, "--help"), err
			}
		case len(r.commands) > 0:
			return r.command(arg)
		default:
			r.arguments = append(r.arguments, arg)
			if slices.Contains(StopsAtArgument, r.path) {
				r.arguments = append(r.arguments, r.rest...)
				r.rest = nil
			}
		}
	}
	if len(r.arguments) > 0 {
		r.out = append(append(r.out, "--"), r.arguments...)
	}
	return r.out, nil
}

// command parses a subcommand, one level down.
func (r *Reader) command(name string) ([]string, error) {
	i := slices.IndexFunc(r.commands, func(c *cli.Command) bool { return c.HasName(name) })
	if i < 0 {
		hint := spelling.DidYouMean("", name, commandNames(r.commands))
		if does := CommandHint(r.path, name, r.rest, r.commands); does != "" {
			hint = ": try " + does
		}
		return nil, UsageError(r.path, "unknown command %q%s", name, hint)
	}
	c := r.commands[i]
	if c.SkipFlagParsing {
		return append(append(r.out, name), r.rest...), nil
	}
	below := Reader{path: r.path + " " + c.Name, Flags: c.Flags, commands: c.Subcommands, rest: r.rest}
	out, err := below.read()
	return append(append(r.out, name), out...), err
}

// long parses "name" or "name=value", without the dashes.
func (r *Reader) long(arg string) (help bool, err error) {
	name, value, hasValue := strings.Cut(arg, "=")
	if name == "help" {
		return true, nil
	}
	f := r.Find(name)
	if f == nil || len(name) == 1 {
		hint := cmp.Or(r.flagHint("--"+name), spelling.DidYouMean("--", name, flagNames(r.Flags)))
		return false, UsageError(r.path, "unknown flag: --%s%s", name, hint)
	}
	return false, r.emit(f, value, hasValue, "--"+name)
}

// short parses one or several one-letter flags, without the dash.
func (r *Reader) short(arg string) (help bool, err error) {
	for i, letter := range arg {
		name := string(letter)
		f := r.Find(name)
		if f == nil && name == "h" {
			return true, nil
		}
		if f == nil {
			return false, UsageError(r.path, "unknown shorthand flag: '%s' in -%s%s", name, arg,
				r.flagHint("-"+name))
		}
		after := arg[i+len(name):]
		if !TakesValue(f) && !strings.HasPrefix(after, "=") {
			if err := r.emit(f, "", false, "-"+name); err != nil {
				return false, err
			}
			continue
		}
		return false, r.emit(f, strings.TrimPrefix(after, "="), after != "", "-"+name)
	}
	return false, nil
}

// emit appends a flag in its long form. If the flag needs a value and has none, it consumes the next word. written is
// the flag as the user typed it.
func (r *Reader) emit(f cli.Flag, value string, hasValue bool, written string) error {
	name := "--" + f.Names()[0]
	if !hasValue && TakesValue(f) {
		if len(r.rest) == 0 {
			return UsageError(r.path, "flag needs an argument: %s", written)
		}
		value, r.rest, hasValue = r.rest[0], r.rest[1:], true
	}
	if hasValue {
		name += "=" + value
	}
	r.out = append(r.out, name)
	return nil
}

// Find returns the flag with a name, or nil.
func (r *Reader) Find(name string) cli.Flag {
	for _, f := range r.Flags {
		if slices.Contains(f.Names(), name) {
			return f
		}
	}
	return nil
}

// TakesValue reports whether a flag needs a value.
func TakesValue(f cli.Flag) bool {
	d, ok := f.(cli.DocGenerationFlag)
	return ok && d.TakesValue()
}
