package compattest

import (
	"fmt"
	"slices"
	"strings"
)

// entry accepts the differences that one change has caused.
type entry struct {
	lines []string
	// gain says what users gain, and step quotes the changelog.
	gain, step string
}

// Judge returns a complaint for each difference that a list does not accept, and for each fault in the list. An entry
// has the lines of one or more differences, followed by what users gain, and by words from the upgrade steps of the
// changelog's newest version:
//
//	meshswarm ps => column PORTS
//	  gain: The table fits into 80 columns.
//	  step: **`ps` no longer shows ports.**
//
// Further indented lines continue the text above them. An empty line ends an entry. Lines that begin with # are
// comments.
func Judge(found []Difference, list, changelog string) (complaints []string) {
	entries := parse(list)

	used := map[string]bool{}
	for _, d := range found {
		used[d.String()] = true
		if !slices.ContainsFunc(entries, func(e *entry) bool { return slices.Contains(e.lines, d.String()) }) {
			complaints = append(complaints, fmt.Sprintf("this change breaks scripts:\n%s\n%s", d, d.Detail))
		}
	}

	steps := upgradeSteps(changelog)
	for _, e := range entries {
		if lack := e.lacks(steps); lack != "" {
			complaints = append(complaints, fmt.Sprintf("this entry needs %s: %s", lack, e.lines[0]))
		}
		for _, line := range e.lines {
			if !used[line] {
				complaints = append(complaints, "this line excuses nothing, so remove it: "+line)
			}
		}
	}
	return complaints
}

// lacks names what is missing in the entry, or in the upgrade steps.
func (e *entry) lacks(steps string) string {
	switch {
	case e.gain == "":
		return `a line "gain: WHAT USERS GAIN"`
	case e.step == "":
		return `a line "step: WORDS OF THE CHANGELOG"`
	case !strings.Contains(steps, e.step):
		return fmt.Sprintf("the words %q in CHANGELOG.md, under the newest version's %q", e.step, stepsHeading)
	}
	return ""
}

func parse(list string) (entries []*entry) {
	var (
		current   *entry
		continued *string // the text of current that an indented line adds to
	)
	for line := range strings.Lines(list) {
		text := strings.TrimSpace(line)
		switch {
		case text == "":
			current = nil
		case text[0] == '#':
		case text[0] != line[0] && current != nil:
			continued = current.explain(text, continued)
		case current != nil && continued == nil:
			current.lines = append(current.lines, text)
		default:
			current = &entry{lines: []string{text}}
			continued = nil
			entries = append(entries, current)
		}
	}
	return entries
}

// explain adds an indented line to the gain or the step if it names one, and otherwise to the text that it continues.
// It returns the text that it has added to, or nil.
func (e *entry) explain(line string, continued *string) *string {
	switch key, rest, _ := strings.Cut(line, ":"); key {
	case "gain":
		continued = &e.gain
		line = rest
	case "step":
		continued = &e.step
		line = rest
	}

	if continued != nil {
		*continued = oneLine(*continued + " " + line)
	}
	return continued
}

const stepsHeading = "Before you upgrade"

// upgradeSteps returns the section with the upgrade steps of a changelog's newest version, as one line.
func upgradeSteps(changelog string) string {
	_, versions, _ := strings.Cut(changelog, "\n## ")
	newest, _, _ := strings.Cut(versions, "\n## ")

	_, section, _ := strings.Cut(newest, "\n### "+stepsHeading)
	section, _, _ = strings.Cut(section, "\n### ")
	_, steps, _ := strings.Cut(section, "\n")
	return oneLine(steps)
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
