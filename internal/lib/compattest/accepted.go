package compattest

import (
	"fmt"
	"slices"
	"strings"
)

// entry is an accepted difference.
type entry struct {
	line string
	// gain says what users gain, and step quotes the changelog.
	gain, step string
}

// Judge returns a complaint for each difference that a list does not accept, and for each faulty entry of the list. An
// entry is the line of a difference, followed by what users gain from it, and by words from the upgrade steps of the
// changelog's newest version:
//
//	meshswarm ps => column PORTS
//	  gain: The table fits into 80 columns.
//	  step: **`ps` no longer shows ports.**
//
// Further indented lines continue the text above them. Lines that begin with # are comments.
func Judge(found []Difference, list, changelog string) (complaints []string) {
	entries := parse(list)

	used := map[string]bool{}
	for _, d := range found {
		used[d.String()] = true
		if !slices.ContainsFunc(entries, func(e entry) bool { return e.line == d.String() }) {
			complaints = append(complaints, fmt.Sprintf("this change breaks scripts:\n%s\n%s", d, d.Detail))
		}
	}

	steps := upgradeSteps(changelog)
	for _, e := range entries {
		switch {
		case !used[e.line]:
			complaints = append(complaints, "this entry excuses nothing, so remove it: "+e.line)
		case e.gain == "":
			complaints = append(complaints, `this entry needs a line "gain: WHAT USERS GAIN": `+e.line)
		case e.step == "":
			complaints = append(complaints, `this entry needs a line "step: WORDS OF THE CHANGELOG": `+e.line)
		case !strings.Contains(steps, e.step):
			complaints = append(complaints,
				fmt.Sprintf("the newest version in CHANGELOG.md lacks %q under %q: %s", e.step, stepsHeading, e.line))
		}
	}
	return complaints
}

func parse(list string) (entries []entry) {
	var continued *string // the text of the last entry that an indented line adds to
	for line := range strings.Lines(list) {
		text := strings.TrimSpace(line)
		if text == "" || text[0] == '#' {
			continue
		}

		isIndented := text[0] != line[0]
		if !isIndented || len(entries) == 0 {
			entries = append(entries, entry{line: text})
			continued = nil
			continue
		}

		last := &entries[len(entries)-1]
		switch key, rest, _ := strings.Cut(text, ":"); key {
		case "gain":
			continued = &last.gain
			text = rest
		case "step":
			continued = &last.step
			text = rest
		}
		if continued != nil {
			*continued = oneLine(*continued + " " + text)
		}
	}
	return entries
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
