package validate

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
)

const repository = "../../.."

// notLabels only look like labels.
var notLabels = []string{
	"meshswarm.sock",                                                   // a file
	"meshswarm.terminal",                                               // a WebSocket protocol
	"meshswarm.alt",                                                    // the host in the names of stacks' images
	"meshswarm.rename-from",                                            // an option of the volume driver
	"meshswarm.tagged", "meshswarm.unchecked", "meshswarm.gofer.owner", // annotations
	"meshswarm.lost", "meshswarm.unpushed", "meshswarm.off-site", "meshswarm.of-engine",
}

// labelRow is a row of a table in docs/reference/labels.md.
type labelRow struct{ object, byDefault string }

// TestLabelsAreDocumented: the tables in docs/reference/labels.md list all labels and no others. A label that ends
// with a dot is a prefix: its row has a placeholder after the dot, or each label that begins with it has a row.
func TestLabelsAreDocumented(t *testing.T) {
	rows, labels := documentedLabels(t), labelsInSources(t)
	for _, label := range labels {
		_, found := rows[label]
		for name := range rows {
			found = found || (strings.HasSuffix(label, ".") && strings.HasPrefix(name, label))
		}
		if !found {
			t.Errorf("the page has no row for %s; if it is not a label, add it to notLabels", label)
		}
	}
	for name, row := range rows {
		if !slices.Contains(labels, name) {
			t.Errorf("the page has %s, which the code does not have", name)
		}
		ofService, ofTask := strings.HasPrefix(row.object, "service"), row.object == "service or container"
		// Managers accept any label without the prefix.
		if (strings.HasPrefix(name, state.LabelPrefix) && ofService != knownOnServices(name)) ||
			ofTask != slices.Contains(state.TaskLabels, name) {
			t.Errorf("the page has the wrong object for %s: %q", name, row.object)
		}
	}
	policy, err := state.ParseCopyPolicy(map[string]string{state.LabelVolumeCopies: "1"})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]time.Duration{
		state.LabelUpdateTimeout: state.UpdateTimeout(nil), state.LabelRunTimeout: cron.DefaultTimeout,
		state.LabelVolumeEvery: policy.Every,
	} {
		if got, _ := time.ParseDuration(strings.Trim(rows[name].byDefault, "`")); got != want {
			t.Errorf("the page has the default %s for %s, and the code %s", rows[name].byDefault, name, want)
		}
	}
	pause := "`" + state.PauseAuto + "`"
	if got := rows[state.LabelVolumePause].byDefault; got != pause || !policy.AutoPause {
		t.Errorf("the page has the default %s for the pause, and the code %s", got, pause)
	}
}

// documentedLabels returns the rows by their labels, without placeholders. Every table begins with the label and its
// object, and a table with defaults has them in its fourth column.
func documentedLabels(t *testing.T) map[string]labelRow {
	page, err := os.ReadFile(repository + "/docs/reference/labels.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]labelRow{}
	row := regexp.MustCompile("(?m)^\\| `(meshswarm[^`A-Z]+)[A-Z/]*` \\|([^|]*)\\|[^|]*\\|([^|]*)\\|")
	for _, m := range row.FindAllStringSubmatch(string(page), -1) {
		if _, twice := rows[m[1]]; twice {
			t.Errorf("the page has %s twice", m[1])
		}
		rows[m[1]] = labelRow{strings.TrimSpace(m[2]), strings.TrimSpace(m[3])}
	}
	return rows
}

// labelsInSources returns the labels that the sources spell out, and those that they build from state.LabelPrefix.
func labelsInSources(t *testing.T) []string {
	labels := releasedtest.Literals(t, repository, regexp.MustCompile(`^meshswarm(-stack)?(\.[a-z0-9_-]+)+\.?$`))
	built, sources := regexp.MustCompile(`\bLabelPrefix ?\+\s*"([^"]+)"`), os.DirFS(repository)
	for _, room := range []string{"agent", "cmd", "engine", "sched", "state"} {
		err := fs.WalkDir(sources, room, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			text, err := fs.ReadFile(sources, name)
			for _, m := range built.FindAllSubmatch(text, -1) {
				labels = append(labels, state.LabelPrefix+string(m[1]))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return slices.DeleteFunc(labels, func(label string) bool { return slices.Contains(notLabels, label) })
}

// knownOnServices reports whether a service may have a label, with the right value.
func knownOnServices(label string) bool {
	spec := swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Labels: map[string]string{label: ""}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{}},
	}
	err := validateOwnLabels(&spec)
	return err == nil || !strings.Contains(err.Error(), "unknown label")
}
