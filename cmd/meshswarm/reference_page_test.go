package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/manpage"
)

const (
	// minCommon is how many commands must have an option for it to be described under "Common options".
	minCommon = 6
	// minShared is how many options a command must share with an earlier command to refer to that command's table.
	minShared = 5
)

const introduction = "# Commands\n\n" +
	"This page is generated from the binary's help. `meshswarm COMMAND --help` describes all options of a command,\n" +
	"and `meshswarm man` installs the help as manual pages. Commands with the same names as Docker's have the same\n" +
	"flags, output and exit codes.\n"

// reference is docs/reference/commands.md while it is being written.
type reference struct {
	strings.Builder
	// cell escapes the text of a table's cell.
	cell *strings.Replacer
	// common are the options that are described once for all commands.
	common []manpage.Flag
	// described are the commands so far, each with only the options that its own table has.
	described []manpage.Entry
}

// referencePage is the reference of all commands, docs/reference/commands.md. Unlike the help, it describes once what
// several commands share, and links there.
func referencePage(all []manpage.Entry) string {
	r := &reference{common: commonFlags(all), cell: strings.NewReplacer("|", `\|`, "\n", " ", "<", `\<`,
		// Defaults that depend on the account are shown as root's.
		command.DefaultDataDir(), "/var/lib/meshswarm", command.DefaultLabDir(), "~/.local/state/meshswarm/lab",
		command.DefaultSocket(), "/run/meshswarm/meshswarm.sock", manpage.DefaultDir(), "/usr/local/share/man")}
	r.WriteString(introduction)
	r.writeOverview(all)

	for i, e := range all[1:] {
		fmt.Fprintf(r, "\n## %s\n", e.Name)
		isSame := func(other manpage.Entry) bool { return sameHelp(e, other) }
		if first := slices.IndexFunc(all[:i+1], isSame); first >= 0 {
			fmt.Fprintf(r, "\nThe same as %s.\n", link(all[first].Name, all[first].Name))
			r.writeAliases(e)
			continue
		}
		r.writeCommand(e)
	}
	return r.String()
}

// writeOverview writes the program's own section, which lists the top-level commands, and the common options.
func (r *reference) writeOverview(all []manpage.Entry) {
	top := all[0]
	fmt.Fprintf(r, "\n## %s\n\n%s.\n\n```\n%s\n```\n", top.Name, r.cell.Replace(top.Usage), top.Synopsis())
	r.WriteString("\n| command | |\n|---|---|\n")
	for _, e := range all {
		if slices.Contains(top.Below, e.Name) {
			fmt.Fprintf(r, "| %s | %s |\n", link(lastWord(e.Name), e.Name), r.cell.Replace(e.Usage))
		}
	}
	r.writeFlags(top.Flags)

	r.WriteString("\n## Common options\n\nEach command names the common options that it accepts.\n")
	r.writeFlags(r.common)
}

func (r *reference) writeCommand(e manpage.Entry) {
	fmt.Fprintf(r, "\n%s.\n", r.cell.Replace(e.Usage))
	if len(e.Below) == 0 {
		fmt.Fprintf(r, "\n```\n%s\n```\n", e.Synopsis())
	}
	r.writeAliases(e)
	if e.About != "" {
		fmt.Fprintf(r, "\n```text\n%s\n```\n", strings.TrimSpace(e.About))
	}

	var below []string
	for _, name := range e.Below {
		below = append(below, link(lastWord(name), name))
	}
	r.writeList("Commands:", below)

	common, own := split(e.Flags, r.common)
	r.writeList("[Common options](#common-options):", spellings(common))
	if like, shared := r.mostAlike(own); len(shared) >= minShared {
		r.writeList("Options as in "+link(like.Name, like.Name)+":", spellings(shared))
		_, own = split(own, shared)
	}
	r.writeFlags(own)
	r.described = append(r.described, manpage.Entry{Name: e.Name, Flags: own})
}

// mostAlike returns the earlier command whose table has the most of some options, and those options.
func (r *reference) mostAlike(options []manpage.Flag) (like manpage.Entry, shared []manpage.Flag) {
	for _, e := range r.described {
		if both, _ := split(options, e.Flags); len(both) > len(shared) {
			like, shared = e, both
		}
	}
	return like, shared
}

func (r *reference) writeAliases(e manpage.Entry) {
	if len(e.Aliases) > 0 {
		fmt.Fprintf(r, "\nAlso: `%s`.\n", strings.Join(e.Aliases, "`, `"))
	}
}

// writeList writes a paragraph with some items, unless there are none.
func (r *reference) writeList(title string, items []string) {
	if len(items) > 0 {
		fmt.Fprintf(r, "\n%s %s.\n", title, strings.Join(items, ", "))
	}
}

func (r *reference) writeFlags(options []manpage.Flag) {
	if len(options) > 0 {
		r.WriteString("\n| option | |\n|---|---|\n")
	}
	for _, f := range options {
		fmt.Fprintf(r, "| `%s` | %s |\n", strings.TrimSpace(f.Names+" "+f.Kind), r.cell.Replace(f.Usage))
	}
}

// sameHelp reports whether two commands are one command under two names, such as `deploy` and `stack deploy`.
func sameHelp(e, other manpage.Entry) bool {
	return e.Usage == other.Usage && e.Args == other.Args && e.About == other.About &&
		slices.Equal(e.Flags, other.Flags) && slices.Equal(e.Below, other.Below)
}

// commonFlags returns the options that many commands have. An option is left out unless most options with its names
// have its description, so that the table never suggests one meaning for an option like --force.
func commonFlags(all []manpage.Entry) (common []manpage.Flag) {
	uses, usesOfNames := map[manpage.Flag]int{}, map[string]int{}
	for _, e := range all {
		for _, f := range e.Flags {
			uses[f]++
			usesOfNames[f.Names]++
		}
	}

	for f, n := range uses {
		if n >= minCommon && 2*n > usesOfNames[f.Names] {
			common = append(common, f)
		}
	}
	slices.SortFunc(common, func(a, b manpage.Flag) int {
		return cmp.Or(cmp.Compare(lastWord(a.Names), lastWord(b.Names)), cmp.Compare(a.Names, b.Names))
	})
	return common
}

// split divides options into those that a table has, and the rest.
func split(options, table []manpage.Flag) (in, rest []manpage.Flag) {
	for _, f := range options {
		if slices.Contains(table, f) {
			in = append(in, f)
		} else {
			rest = append(rest, f)
		}
	}
	return in, rest
}

// spellings returns each option's names as code, such as `-f`/`--filter`.
func spellings(options []manpage.Flag) (all []string) {
	for _, f := range options {
		all = append(all, "`"+strings.ReplaceAll(f.Names, ", ", "`/`")+"`")
	}
	return all
}

// link is a link to the section of the command with a name.
func link(text, name string) string {
	return fmt.Sprintf("[`%s`](#%s)", text, strings.ReplaceAll(name, " ", "-"))
}

func lastWord(s string) string {
	return s[strings.LastIndexByte(s, ' ')+1:]
}
