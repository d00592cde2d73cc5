package compattest

import (
	"slices"
	"strings"
	"testing"
)

const changelog = `# Changelog

## 0.2.0-dev

### Before you upgrade to 0.2

- **Read the IDs
  with --quiet.** The table has names instead.

### New in 0.2

- Tables are narrower.

## 0.1.0

### Before you upgrade to 0.1

- Make a backup.
`

func TestJudge(t *testing.T) {
	const (
		line = "ls => column ID\n"
		gain = "  gain: It fits into 80 columns.\n"
		step = "  step: Read the IDs with --quiet.\n"
	)
	found := []Difference{{Command: "ls", What: "column ID"}}

	for _, c := range []struct {
		name, list string
		want       []string
	}{
		{"accepted", "# a comment\n\n" + line + gain + step, nil},
		{"continued lines", line + "  gain:\n    It fits.\n  step: Read the\n    IDs with --quiet.\n", nil},
		{"shared reasons", "ps => column ID\n" + line + gain + step, []string{"excuses nothing, so remove it: ps"}},
		{"reasons after an empty line", line + "\n" + line + gain + step, []string{`"gain: `}},
		{"no entry", "", []string{"breaks scripts"}},
		{"another difference", "ls => column\n" + gain + step, []string{"breaks scripts", "excuses nothing"}},
		{"another command", "ps => column ID\n" + gain + step, []string{"breaks scripts", "excuses nothing"}},
		{"no gain", line + "  It fits.\n" + step, []string{`"gain: `}},
		{"empty gain", line + "  gain:\n  # a comment\n" + step, []string{`"gain: `}},
		{"no step", line + gain, []string{`"step: `}},
		{"another entry's step", line + gain + line + gain + step, []string{`"step: `}},
		{"unknown step", line + gain + step + "    Or with --format.\n", []string{"in CHANGELOG.md"}},
		{"a feature as the step", line + gain + "  step: Tables are narrower.\n", []string{"in CHANGELOG.md"}},
		{"an earlier version's step", line + gain + "  step: Make a backup.\n", []string{"in CHANGELOG.md"}},
	} {
		if got := Judge(found, c.list, changelog); !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("%s: Judge with %q complains %q, want %q", c.name, c.list, got, c.want)
		}
	}
}
