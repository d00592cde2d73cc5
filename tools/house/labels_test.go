package house

import (
	"fmt"
	"go/ast"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
	"github.com/meshswarm/meshswarm/state/label"
)

var labelKey = regexp.MustCompile(`^meshswarm(-stack)?(\.[a-z0-9_-]+)+\.?$`)

// notLabels only look like labels.
var notLabels = []string{
	"meshswarm.sock",        // a file
	"meshswarm.terminal",    // a WebSocket protocol
	"meshswarm.alt",         // the host in the names of stacks' images
	"meshswarm.rename-from", // an option of the volume driver
	// Annotations.
	"meshswarm.tagged", "meshswarm.unchecked", "meshswarm.gofer.owner", "meshswarm.lost", "meshswarm.unpushed",
	"meshswarm.off-site", "meshswarm.of-engine",
}

// TestLabelsHaveRows: each label in the program's sources has a row in state.Labels, and no row outlives its label.
func TestLabelsHaveRows(t *testing.T) {
	for _, fault := range labelSourceFaults(state.Labels, sources(t)) {
		t.Error(fault)
	}
}

func labelSourceFaults(table label.Table, all []source) (faults []string) {
	inTable, elsewhere := map[string]bool{}, map[string]string{}
	for _, s := range all {
		if s.forTests() || within(s.dir(), "integration") || within(s.dir(), "examples") {
			continue
		}
		for n := range ast.Preorder(s.tree) {
			switch key := spelledLabel(n); {
			case key == "":
			case strings.HasPrefix(s.path, "state/label_table"):
				inTable[key] = true
			default:
				elsewhere[key] = fmt.Sprintf("%s:%d", s.path, s.line(n))
			}
		}
	}

	for _, key := range slices.Sorted(maps.Keys(elsewhere)) {
		matches := func(r label.Row) bool {
			return r.Key == key || (strings.HasSuffix(key, ".") && strings.HasPrefix(r.Key, key))
		}
		if !slices.ContainsFunc(table, matches) && !slices.Contains(notLabels, key) {
			faults = append(faults, fmt.Sprintf("%s: %s has no row in state.Labels: see "+
				"docs/contributing/new-label.md, or add it to notLabels", elsewhere[key], key))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(inTable)) {
		if elsewhere[key] == "" {
			faults = append(faults, "state.Labels has "+key+", which no other code has")
		}
	}
	return faults
}

// spelledLabel returns the label that a node spells out, or builds from state.LabelPrefix; "" if there is none.
func spelledLabel(n ast.Node) string {
	prefix := ""
	if sum, isSum := n.(*ast.BinaryExpr); isSum && isLabelPrefix(sum.X) {
		prefix = state.LabelPrefix
		n = sum.Y
	}

	literal, isLiteral := n.(*ast.BasicLit)
	if !isLiteral || literal.Kind != token.STRING {
		return ""
	}
	text, _ := strconv.Unquote(literal.Value) // the parser has accepted it
	return labelKey.FindString(prefix + text)
}

func isLabelPrefix(e ast.Expr) bool {
	if qualified, ok := e.(*ast.SelectorExpr); ok {
		e = qualified.Sel
	}
	name, ok := e.(*ast.Ident)
	return ok && name.Name == "LabelPrefix"
}

// documentedLabel is what a line of docs/reference/labels.md says about a label.
type documentedLabel struct {
	on                   label.Objects
	isPassed, isInternal bool
	value, byDefault     string
}

// objectsInManual are the words in the column "Object", apart from "service or container".
var objectsInManual = map[string]label.Objects{
	"service": label.Service, "task": label.Task, "container": label.Container, "volume": label.Volume,
	"network": label.Network, "secret": label.Secret, "config": label.Config, "node": label.Node, "swarm": label.Swarm,
	"image": label.Image, "engine": label.Engine, "volume in a snapshot": label.SnapshotVolume,
	"assignment of a task": label.Assignment, "request to `/swarm/init`": label.Request,
}

// labelLine matches a table's line: the label, its objects, its value, and its default if the table has defaults.
var labelLine = regexp.MustCompile("^\\| `(meshswarm[^`]+)` \\|([^|]*)\\|([^|]*)\\|([^|]*)\\|")

func readLabelPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, "docs", "reference", "labels.md"))
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// documentedLabels returns the lines of the page by their labels' names.
func documentedLabels(t *testing.T, page string) map[string]documentedLabel {
	t.Helper()
	all, isInternal := map[string]documentedLabel{}, false
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "## ") {
			isInternal = strings.Contains(line, "only meshswarm sets")
		}
		cells := labelLine.FindStringSubmatch(line)
		if cells == nil {
			continue
		}
		name, objects := cells[1], strings.TrimSpace(cells[2])

		d := documentedLabel{
			isInternal: isInternal, value: strings.TrimSpace(cells[3]), byDefault: strings.Trim(cells[4], " `"),
		}
		switch {
		case objects == "service or container":
			d.on = label.Service
			d.isPassed = true
		case strings.HasPrefix(objects, "answer "):
			d.on = label.Answer
		default:
			for word := range strings.SplitSeq(objects, ", ") {
				if objectsInManual[word] == 0 {
					t.Errorf("the manual has the unknown object %q for %s", word, name)
				}
				d.on |= objectsInManual[word]
			}
		}

		if _, twice := all[name]; twice {
			t.Errorf("the manual has %s twice", name)
		}
		all[name] = d
	}
	return all
}

// TestLabelsAreDocumented: the tables in docs/reference/labels.md have the rows of state.Labels and no others, and
// agree with them on the objects, on what containers get, on who sets a label, and on which labels are booleans.
func TestLabelsAreDocumented(t *testing.T) {
	for _, fault := range labelManualFaults(state.Labels, documentedLabels(t, readLabelPage(t))) {
		t.Errorf("%s: see docs/reference/labels.md", fault)
	}
}

func labelManualFaults(table label.Table, manual map[string]documentedLabel) (faults []string) {
	for _, row := range table {
		accepts := func(value string) bool { return row.Syntax != nil && row.Syntax(row.Key, value) == nil }
		refusesBooleans := row.Suffix == "" && !(accepts("true") && accepts("false"))
		takesOnlyBooleans := accepts("true") && accepts("false") && !accepts("maybe")

		switch d, found := manual[row.Name()]; {
		case !found:
			faults = append(faults, "the manual lacks "+row.Name())
		case d.on != row.On:
			faults = append(faults, "the manual and the row differ in the objects of "+row.Name())
		case d.isPassed != (row.Containers == label.Passed):
			faults = append(faults, "the manual and the row differ in whether containers get "+row.Name())
		case d.isInternal != row.Internal:
			faults = append(faults, "the manual and the row differ in whether users set "+row.Name())
		case d.value == "boolean" && refusesBooleans, d.value != "boolean" && takesOnlyBooleans:
			faults = append(faults, "the manual and the row differ in the syntax of "+row.Name())
		}
	}

	for _, name := range slices.Sorted(maps.Keys(manual)) {
		if table.Of(name).Name() != name {
			faults = append(faults, "state.Labels lacks "+name)
		}
	}
	return faults
}

func TestDefaultsOfLabelsAreDocumented(t *testing.T) {
	manual := documentedLabels(t, readLabelPage(t))
	policy, err := state.ParseCopyPolicy(map[string]string{state.LabelVolumeCopies: "1"})
	if err != nil {
		t.Fatal(err)
	}

	for key, want := range map[string]time.Duration{
		state.LabelUpdateTimeout: state.UpdateTimeout(nil), state.LabelRunTimeout: cron.DefaultTimeout,
		state.LabelVolumeEvery: policy.Every,
	} {
		if got, _ := time.ParseDuration(manual[key].byDefault); got != want {
			t.Errorf("the manual has the default %s for %s, and the code %s", manual[key].byDefault, key, want)
		}
	}
	if got := manual[state.LabelVolumePause].byDefault; got != state.PauseAuto || !policy.AutoPause {
		t.Errorf("the manual has the default %s for the pause, want %s in it and in the code", got, state.PauseAuto)
	}
}

func TestLabelRulesFindViolations(t *testing.T) {
	const probe = "| `meshswarm.update.probe` | service | boolean |"
	reported := labelManualFaults(state.Labels, documentedLabels(t, readLabelPage(t))) // by TestLabelsAreDocumented
	for _, c := range []struct{ old, edited, want string }{
		{probe, "| | | |", "the manual lacks meshswarm.update.probe"},
		{probe, "| `meshswarm.shield` | service | | |\n" + probe, "state.Labels lacks meshswarm.shield"},
		{probe, "| `meshswarm.update.probe` | node | boolean |", "in the objects of"},
		{probe, "| `meshswarm.update.probe` | service or container | boolean |", "in whether containers get"},
		{probe, "| `meshswarm.update.probe` | service | duration |", "in the syntax of"},
		{"only meshswarm sets", "users set", "in whether users set"},
	} {
		page := strings.Replace(readLabelPage(t), c.old, c.edited, 1)
		got := labelManualFaults(state.Labels, documentedLabels(t, page))
		got = slices.DeleteFunc(got, func(fault string) bool { return slices.Contains(reported, fault) })
		if len(got) == 0 || !strings.Contains(got[0], c.want) {
			t.Errorf("a manual with %q has the faults %q, want %q", c.edited, got, c.want)
		}
	}

	for _, c := range []struct{ file, value, want string }{
		{"sched/x.go", `"meshswarm.shield"`, "meshswarm.shield has no row"},
		{"sched/x.go", `state.LabelPrefix + "shield"`, "meshswarm.shield has no row"},
		{"sched/x.go", `"meshswarm-stack.shield."`, "meshswarm-stack.shield. has no row"},
		{"state/label_table.go", `"meshswarm.copier"`, "which no other code has"},
	} {
		got := labelSourceFaults(state.Labels, []source{parsed(t, c.file, "package x\nconst _ = "+c.value)})
		if len(got) != 1 || !strings.Contains(got[0], c.want) {
			t.Errorf("%s in %s has the faults %q, want %q", c.value, c.file, got, c.want)
		}
	}
}
