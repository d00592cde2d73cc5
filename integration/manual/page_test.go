package manual

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// step is something that a reader does on one machine: Script, Power or Domain.
type step struct {
	Line    int
	Machine string
	Script  string
	Output  string // empty if the page does not show it
	Power   string // "off" for the node that runs Service, "on" for that node again
	Service string
	Domain  string // is pointed at the nodes
}

var (
	// element finds fenced blocks and the comments for this test.
	element     = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$|^<!-- test: (.*?) -->$")
	boldMachine = regexp.MustCompile(`\*\*(node\d|laptop)\*\*`)
	power       = regexp.MustCompile(`^switch (?:it (on)|(off) the node of (\w+))$`)
	pointing    = regexp.MustCompile(`^point (\S+) at the nodes$`)
)

// parsePage returns the steps of a page. What it does not understand is an error, so that no command is left out.
func parsePage(page string) (steps []step, err error) {
	end, last := 0, 0 // of the previous element; the first step of the previous block of commands
	for _, at := range element.FindAllStringIndex(page, -1) {
		m, line := element.FindStringSubmatch(page[at[0]:at[1]]), 1+strings.Count(page[:at[0]], "\n")
		paragraphs := strings.Split(strings.TrimSpace(page[end:at[0]]), "\n\n")
		machines := boldMachine.FindAllStringSubmatch(paragraphs[len(paragraphs)-1], -1)
		end = at[1]
		action := power.FindStringSubmatch(m[3])
		domain := pointing.FindStringSubmatch(m[3])
		switch {
		case domain != nil:
			steps = append(steps, step{Line: line, Machine: "laptop", Domain: domain[1]})
			last = len(steps)
		case action != nil:
			steps = append(steps, step{Line: line, Machine: "laptop", Power: action[1] + action[2], Service: action[3]})
			last = len(steps)
		case m[1] == "sh" && len(machines) > 0:
			last = len(steps)
			for _, machine := range machines {
				steps = append(steps, step{Line: line, Machine: machine[1], Script: m[2]})
			}
		case m[1] == "text" && last < len(steps):
			for ; last < len(steps); last++ {
				steps[last].Output = m[2]
			}
		default:
			return nil, fmt.Errorf("line %d is neither commands for a machine, nor their output, nor an action", line)
		}
	}
	if len(steps) == 0 {
		return nil, errors.New("the page has no commands")
	}
	return steps, nil
}

// reading matches scripts that change nothing.
var reading = regexp.MustCompile(
	`^((curl|meshswarm (status|ps|logs|\w+ ls|stack history|volume snapshots|exec .* 'select))\b.*\n)+$`)

// varying has what differs from run to run, and a placeholder for it.
var varying = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`[ \t]+`), " "},
	{regexp.MustCompile(`(?m)^ | $`), ""},
	{regexp.MustCompile(`\b([a-z0-9]{25}|[a-z0-9]{12})\b`), "ID"},
	{regexp.MustCompile(` \d+\.\d+\.\d+(-dev\S*)?(\s)`), " VERSION$2"},
	{regexp.MustCompile(`(?m)VERSION (-|[\d.]+[MG]iB/[\d.]+[MG]iB)$`), "VERSION DISK"},
	{regexp.MustCompile(`(_pgdata|: node|--pretty|been on) node\d`), "$1 NODE"},
	{regexp.MustCompile(`[\d.]+[KM]iB node\d \(up to date\) [\d.]+[KM]iB`), "SIZE COPY SNAPSHOTS"},
	{regexp.MustCompile(`- -|[\d.]+(/\d+)? [\d.]+[KMG]iB(/[\d.]+[KMG]iB)?`), "CPUS MEMORY"},
	{regexp.MustCompile(`\b(Leader|Reachable)\b`), "MANAGER"},
	{regexp.MustCompile(`Let's Encrypt|Pebble Intermediate CA \w+`), "CA"},
}

// shows reports whether the output that a page shows is what a command has printed.
func shows(page, printed string) bool {
	for _, v := range varying {
		page, printed = v.pattern.ReplaceAllString(page, v.with), v.pattern.ReplaceAllString(printed, v.with)
	}
	var pattern strings.Builder
	for line := range strings.Lines(page) {
		if line == "…\n" {
			pattern.WriteString(`(.*\n)*`)
		} else {
			pattern.WriteString(strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*"))
		}
	}
	return regexp.MustCompile("^" + pattern.String() + "$").MatchString(printed)
}

func TestParsePage(t *testing.T) {
	const (
		commands = "On **node1** and **node2**:\n\n```sh\nls\n```\n"
		output   = "\n```text\nfile\n```\n"
		off      = "\n<!-- test: switch off the node of db -->\n"
		point    = "\n<!-- test: point a.example.org at the nodes -->\n"
	)
	got, err := parsePage("Not on **node3**.\n\n" + commands + output + off + point)
	want := []step{
		{Line: 5, Machine: "node1", Script: "ls\n", Output: "file\n"},
		{Line: 5, Machine: "node2", Script: "ls\n", Output: "file\n"},
		{Line: 13, Machine: "laptop", Power: "off", Service: "db"},
		{Line: 15, Machine: "laptop", Domain: "a.example.org"},
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
	for name, page := range map[string]string{
		"no commands":            "Nothing.\n",
		"no machine":             commands + "\nThen:\n\n```sh\nls\n```\n",
		"no kind":                commands + "\nOn **node1**:\n\n```\nls\n```\n",
		"two outputs":            commands + output + output,
		"the output of a switch": commands + off + output,
		"an unknown action":      commands + "\n<!-- test: shake node1 -->\n",
	} {
		if _, err := parsePage(page); err == nil {
			t.Errorf("a page with %s is accepted", name)
		}
	}
}

func TestShows(t *testing.T) {
	for _, c := range []struct {
		page, printed string
		want          bool
	}{
		{"node1   Ready   0.1/2   1.5GiB/4.0GiB   0.3.0\n", "node1 Ready 3.0/8 900MiB/23.5GiB 0.4.0-dev+1a2b\n", true},
		{"a1b2c3d4e5f6 web 3/3\n", "zzzzzzzzzzz9 web 3/3\n", true},
		{"a … d\n…\nend\n", "a b c d\none\ntwo\nend\n", true},
		{"s_pgdata node3 38MiB node1 (up to date) 2.5MiB\n", "s_pgdata node1 39.1MiB node2 (up to date) 3MiB\n", true},
		{"s_pgdata node3 38MiB node1 (up to date) 2.5MiB\n", "s_pgdata node3 38MiB node1 (none) 2.5MiB\n", false},
		{"node1 Ready\n", "node2 Ready\n", false},
		{"web 3/3\n", "web 2/3\n", false},
		{"at 192.0.2.1\n", "at 192.0.2.2\n", false},
		{"nginx:1.28\n", "nginx:1.29\n", false},
		{"a … d\n", "a\nd\n", false},
		{"done\n", "warning\ndone\n", false},
		{"done\n", "done\nwarning\n", false},
	} {
		if got := shows(c.page, c.printed); got != c.want {
			t.Errorf("shows(%q, %q) = %t", c.page, c.printed, got)
		}
	}
}
