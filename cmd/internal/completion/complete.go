package completion

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/shlex"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// Timeout limits how long the shell waits after the tab key for a node that does not answer. Only tests change it.
var Timeout = 2 * time.Second

// loginTime is added to Timeout over ssh, where the first request comes after about twelve round trips.
const loginTime = 4 * time.Second

// CompleteCommand is what the scripts of `completion` call. It prints a line "WORD\tDESCRIPTION" for each word that may
// come at the end of a command line, or ":files" for a file name. It never fails: no completion is not an error.
func CompleteCommand(p *command.Program) *cli.Command {
	var line string
	return &cli.Command{
		Name: "__complete", Hidden: true, Usage: "Print the words that can follow a command line",
		ArgsUsage: "WORD...",
		Flags:     []cli.Flag{flags.String(&line, "line", "The command line as one text, instead of separate words")},
		Action: func(c *cli.Context) error {
			words := c.Args().Slice()
			if line != "" {
				words = splitLine(line)
			}
			if len(words) == 0 {
				words = []string{""}
			}
			app := p.App()
			point := newCursor(app, words)
			for _, o := range point.candidates(c.Context, p) {
				fmt.Fprintf(p.Out, "%s\t%s\n", o.word, o.help)
			}
			return nil
		},
	}
}

// splitLine splits an unfinished command line into words, without the program's name. The last word is the one being
// typed.
func splitLine(line string) []string {
	words, err := shlex.Split(line)
	if err != nil { // a quote that is still open
		words = strings.Fields(line)
	}
	if strings.HasSuffix(line, " ") {
		words = append(words, "")
	}
	return words[min(1, len(words)):]
}

// candidate is a word that may come next.
type candidate struct{ word, help string }

// cursor is the position at the end of an unfinished command line: the command that the user is in, and what was typed
// before.
type cursor struct {
	path     []string // the commands, without the program's name
	command  *cli.Command
	commands []*cli.Command
	flags    []cli.Flag
	host     string
	context  string
	args     []string // the arguments before the cursor
	word     string   // the word being typed
	prefix   string   // "--flag=" if that is in the same word
	flag     cli.Flag // if not nil, the user is typing its value
	ended    bool     // after "--"
}

func newCursor(app *cli.App, words []string) *cursor {
	t := &cursor{commands: app.Commands, flags: app.Flags, word: words[len(words)-1]}
	before := words[:len(words)-1]
	for i := 0; i < len(before); i++ {
		word := before[i]
		switch {
		case t.ended || word == "-" || !strings.HasPrefix(word, "-"):
			t.addWord(word)
		case word == "--":
			t.ended = true
		default:
			f, value, whole := t.find(word)
			if f == nil || whole || !command.TakesValue(f) {
				t.noteHost(f, value)
				continue
			}
			i++
			if i == len(before) {
				t.flag = f
				return t
			}
			t.noteHost(f, before[i])
		}
	}
	if name, value, ok := strings.Cut(t.word, "="); ok && strings.HasPrefix(name, "--") && !t.ended {
		if f, _, _ := t.find(name); f != nil && command.TakesValue(f) {
			t.flag, t.prefix, t.word = f, name+"=", value
		}
	}
	return t
}

// addWord enters a subcommand, or adds an argument.
func (t *cursor) addWord(word string) {
	i := slices.IndexFunc(t.commands, func(c *cli.Command) bool { return c.HasName(word) })
	if i < 0 {
		t.args = append(t.args, word)
		// What follows the first argument may belong to the container.
		t.ended = t.ended || slices.Contains(command.StopsAtArgument, "meshswarm "+strings.Join(t.path, " "))
		return
	}
	t.command = t.commands[i]
	t.path = append(t.path, t.command.Name)
	t.commands, t.flags = t.command.Subcommands, t.command.Flags
}

// find parses a flag. whole reports that its value is in the same word.
func (t *cursor) find(word string) (f cli.Flag, value string, whole bool) {
	name, value, whole := strings.Cut(strings.TrimLeft(word, "-"), "=")
	if !strings.HasPrefix(word, "--") && len(name) > 1 { // "-p8080:80", "-dq"
		name, value, whole = name[:1], name[1:], true
	}
	r := command.Reader{Flags: t.flags}
	return r.Find(name), value, whole
}

// noteHost remembers the node that --host or --context names.
func (t *cursor) noteHost(f cli.Flag, value string) {
	if f != nil && f.Names()[0] == "host" && t.command == nil {
		t.host = value
	}
	if f != nil && f.Names()[0] == "context" && t.command == nil {
		t.context = value
	}
}

// candidates returns the words that begin with what was typed.
func (t *cursor) candidates(ctx context.Context, p *command.Program) []candidate {
	p.Host, p.Context = cmp.Or(t.host, p.Host), cmp.Or(t.context, p.Context)
	var all []candidate
	switch {
	case t.flag != nil:
		all = flagValues(ctx, p, t)
	case strings.HasPrefix(t.word, "-") && !t.ended:
		all = t.flagCandidates()
	case len(t.commands) > 0:
		for _, c := range t.commands {
			if !c.Hidden {
				all = append(all, candidate{c.Name, c.Usage})
			}
		}
	case t.command != nil:
		all = arguments(ctx, p, t)
	}
	var fit []candidate
	for _, o := range all {
		switch {
		case o.word == fileNames:
			fit = append(fit, o)
		case strings.HasPrefix(o.word, t.word) && !slices.Contains(t.args, o.word):
			o.word = t.prefix + o.word
			fit = append(fit, o)
		}
	}
	return fit
}

func (t *cursor) flagCandidates() (all []candidate) {
	for _, f := range t.flags {
		if v, ok := f.(cli.VisibleFlag); ok && !v.IsVisible() {
			continue
		}
		if d, ok := f.(cli.DocGenerationFlag); ok {
			all = append(all, candidate{"--" + f.Names()[0], d.GetUsage()})
		}
	}
	return append(all, candidate{"--help", "Show this help"})
}
