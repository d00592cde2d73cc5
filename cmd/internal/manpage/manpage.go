// Package manpage writes the manual pages from the tree of commands.
package manpage

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/adrg/xdg"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// Entry is one command in the reference and the manual.
type Entry struct {
	Name    string // "meshswarm service create"
	Usage   string // one line
	Args    string
	About   string // paragraphs; indented ones are examples
	Aliases []string
	Flags   []Flag
	Below   []string // names of its subcommands
}

// Flag is one flag: "-d, --detach", the type of its value or "", its description.
type Flag struct{ Names, Kind, Usage string }

// Entries lists all visible commands, each group before its subcommands, in the order of the help.
func Entries(app *cli.App) []Entry {
	top := Entry{Name: app.Name, Usage: app.Usage, Flags: flagEntries(app.Flags)}
	var all []Entry
	var walk func(parent *Entry, commands []*cli.Command)
	walk = func(parent *Entry, commands []*cli.Command) {
		for _, c := range commands {
			if c.Hidden {
				continue
			}
			e := Entry{
				Name: parent.Name + " " + c.Name, Usage: c.Usage, Args: c.ArgsUsage, About: c.Description,
				Aliases: c.Aliases, Flags: flagEntries(c.Flags),
			}
			parent.Below = append(parent.Below, e.Name)
			at := len(all)
			all = append(all, e)
			walk(&e, c.Subcommands)
			all[at] = e
		}
	}
	walk(&top, app.Commands)
	return append([]Entry{top}, all...)
}

func flagEntries(declared []cli.Flag) (out []Flag) {
	for _, f := range declared {
		if v, ok := f.(cli.VisibleFlag); ok && !v.IsVisible() {
			continue
		}
		if f == cli.HelpFlag {
			continue
		}
		line := flags.Help(f)
		left, usage, _ := strings.Cut(strings.TrimSpace(line), "\t")
		names, kind := left, ""
		if at := strings.LastIndexByte(left, ' '); at > 0 && !strings.HasPrefix(left[at+1:], "--") {
			names, kind = left[:at], left[at+1:]
		}
		out = append(out, Flag{Names: names, Kind: kind, Usage: usage})
	}
	return out
}

// Synopsis is the command line in one line.
func (e Entry) Synopsis() string {
	out := e.Name
	if len(e.Flags) > 0 {
		out += " [OPTIONS]"
	}
	if len(e.Below) > 0 {
		return out + " COMMAND"
	}
	return strings.TrimSpace(out + " " + e.Args)
}

// manual is a command's manual page, in the format of man(7).
func manual(e Entry, usages map[string]string) string {
	text := strings.NewReplacer(`\`, `\e`, "-", `\-`)
	line := func(s string) string { // a dot or quote at the beginning of a line is a request to roff
		s = text.Replace(s)
		if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "'") {
			return `\&` + s
		}
		return s
	}
	page := strings.ReplaceAll(e.Name, " ", "-")
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %q 1 \"\" \"meshswarm %s\" \"meshswarm\"\n", strings.ToUpper(page), command.Version)
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n.SH SYNOPSIS\n.B %s\n%s\n", text.Replace(page), line(e.Usage),
		text.Replace(e.Name), line(strings.TrimSpace(strings.TrimPrefix(e.Synopsis(), e.Name))))
	if len(e.Aliases) > 0 {
		fmt.Fprintf(&b, ".SH ALIASES\n%s\n", line(strings.Join(e.Aliases, ", ")))
	}
	if e.About != "" {
		b.WriteString(".SH DESCRIPTION\n.nf\n")
		for l := range strings.SplitSeq(strings.TrimSpace(e.About), "\n") {
			b.WriteString(line(l) + "\n")
		}
		b.WriteString(".fi\n")
	}
	if len(e.Below) > 0 {
		b.WriteString(".SH COMMANDS\n")
		for _, name := range e.Below {
			fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", text.Replace(strings.ReplaceAll(name, " ", "-")),
				line(usages[name]))
		}
	}
	if len(e.Flags) > 0 {
		b.WriteString(".SH OPTIONS\n")
		for _, f := range e.Flags {
			fmt.Fprintf(&b, ".TP\n\\fB%s\\fR", text.Replace(f.Names))
			if f.Kind != "" {
				fmt.Fprintf(&b, " \\fI%s\\fR", text.Replace(f.Kind))
			}
			b.WriteString("\n" + line(f.Usage) + "\n")
		}
	}
	if at := strings.LastIndexByte(e.Name, ' '); at > 0 {
		fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", text.Replace(strings.ReplaceAll(e.Name[:at], " ", "-")))
	}
	return b.String()
}

// DefaultDir is where man looks by default: for the machine, or for the account.
func DefaultDir() string {
	if command.IsRoot() {
		return "/usr/local/share/man"
	}
	if runtime.GOOS == "darwin" { // DataHome is in ~/Library there
		return filepath.Join(xdg.Home, ".local", "share", "man")
	}
	return filepath.Join(xdg.DataHome, "man")
}

// manLooksIn reports whether man finds pages in a directory by default: it does in share/man or man beside a directory
// of PATH.
func manLooksIn(dir string) bool {
	return slices.ContainsFunc(filepath.SplitList(os.Getenv("PATH")), func(bin string) bool {
		above := filepath.Dir(filepath.Clean(bin))
		return dir == filepath.Join(above, "share", "man") || dir == filepath.Join(above, "man")
	})
}

// Command is `man`.
func Command(p *command.Program) *cli.Command {
	dir := DefaultDir()
	return &cli.Command{
		Name: "man", Usage: "Install the manual pages of all commands",
		Description: "Afterwards you can use `man meshswarm` and, for example, `man meshswarm-service-create`.",
		Flags: []cli.Flag{flags.String(&dir, "dir", "Directory for manual pages; they are written to its "+
			"subdirectory man1")},
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			into := filepath.Join(dir, "man1")
			if err := os.MkdirAll(into, 0o755); err != nil {
				return fmt.Errorf("create the directory for manual pages: %w", err)
			}
			all := Entries(p.App())
			usages := map[string]string{}
			for _, e := range all {
				usages[e.Name] = e.Usage
			}
			for _, e := range all {
				path := filepath.Join(into, strings.ReplaceAll(e.Name, " ", "-")+".1")
				if err := os.WriteFile(path, []byte(manual(e, usages)), 0o644); err != nil {
					return fmt.Errorf("write a manual page: %w", err)
				}
			}
			option := ""
			if !manLooksIn(dir) {
				option = "-M " + dir + " "
			}
			fmt.Fprintf(p.Out, "%d pages are in %s: try `man %smeshswarm`\n", len(all), into, option)
			return nil
		},
	}
}
