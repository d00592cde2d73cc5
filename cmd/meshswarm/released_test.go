package main

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/manpage"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// TestReleasedCommands: every command and flag of a released version, even hidden ones, still has all of its names and
// accepts the same values.
func TestReleasedCommands(t *testing.T) {
	p := &command.Program{Out: io.Discard, Err: io.Discard, Commands: commands(nil)}
	app := p.App()
	today := map[string]string{}
	addFlags(today, app.Name, app.Flags)
	addCommands(today, app.Name, app.Commands)
	releasedtest.Check(t, "commands", today, func(was, now string) bool {
		if was == "" || strings.HasPrefix(was, takes) {
			return takesAll(strings.TrimPrefix(was, takes), strings.TrimPrefix(now, takes))
		}
		return strings.Replace(now, repeatable, "", 1) == was
	})
}

func addCommands(all map[string]string, parent string, commands []*cli.Command) {
	for _, c := range commands {
		for _, name := range c.Names() {
			path := parent + " " + name
			all[path] = strings.TrimSuffix(takes+c.ArgsUsage, takes)
			addFlags(all, path, c.Flags)
			addCommands(all, path, c.Subcommands)
		}
	}
}

func addFlags(all map[string]string, path string, flags []cli.Flag) {
	for _, f := range flags {
		for _, name := range f.Names() {
			dashes := "--"
			if len(name) == 1 {
				dashes = "-"
			}
			all[path+" "+dashes+name] = flagMeaning(f)
		}
	}
}

const (
	takes      = "takes "       // a command, its arguments
	repeatable = ", repeatable" // a flag
)

// repeated are the types of flags whose values add up.
var repeated = []string{"config", "filter", "list", "map", "mount", "network", "port", "pref", "secret",
	"stringSlice", "ulimit"}

// flagMeaning describes the values that a flag accepts, and its default. A default that depends on the account is shown
// as root's.
func flagMeaning(f cli.Flag) string {
	kind, value := flags.Kind(f)
	switch {
	case !command.TakesValue(f):
		kind = "no value"
	case slices.Contains(repeated, kind):
		kind += repeatable
	}
	if value == "" {
		return kind
	}
	return kind + ", default " + strings.NewReplacer(
		command.DefaultDataDir(), "/var/lib/meshswarm", command.DefaultSocket(), "/run/meshswarm/meshswarm.sock",
		command.DefaultLabDir(), "~/.local/state/meshswarm/lab", manpage.DefaultDir(), "/usr/local/share/man",
	).Replace(value)
}

// takesAll compares two usage texts. It reports whether a command still accepts as few and as many arguments, and the
// same fixed words, which are in lower case.
func takesAll(was, now string) bool {
	least, most := countArguments(was)
	fewer, more := countArguments(now)
	for _, word := range lowerWord.FindAllString(was, -1) {
		if !slices.Contains(lowerWord.FindAllString(now, -1), word) {
			return false
		}
	}
	return fewer <= least && more >= most
}

var lowerWord = regexp.MustCompile(`[a-z]+`)

// countArguments returns how many arguments a usage text allows: for "NAME [NAME...]" 1 to many.
func countArguments(usage string) (least, most int) {
	for arg := range strings.FieldsSeq(usage) {
		most++
		if strings.HasSuffix(strings.TrimSuffix(arg, "]"), "...") {
			most = 1 << 20
		}
		if !strings.HasPrefix(arg, "[") || !strings.HasSuffix(arg, "]") {
			least++
		}
	}
	return least, most
}
