package state

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// unreleased has what this tree stores and the last release does not, each with the place where it waits for the next
// level: "service Spec.Shield": "agent/manager/validate refuses it". An entry includes the fields below it.
// A release empties the table.
var unreleased = map[string]string{
	"deploy Commit":        "agent/manager/control drops it without feature.StackInputs",
	"deploy Record.Inputs": "agent/manager/control drops it without feature.StackInputs",
	"deploy Record.Paths":  "agent/manager/control drops it without feature.CheckoutFiles",

	"deploy Run.Protected":         "agent/deploy sets it only in a deploy with a Level",
	"deploy Level":                 "agent/manager/control sets it with feature.WaysBack",
	"deploy Run.Listed.OwnVolumes": "agent/manager/control drops it without feature.WaysBack",
	"deploy Run.Listed.Code":       "agent/manager/control drops it without feature.WaysBack",

	"service Sleep.Memory": "sched/sleep sets it with feature.SleepMemory",
	"service Sleep.Node":   "sched/sleep sets it with feature.SleepMemory",

	"cluster Backups.Upgraded":  "agent/manager sets it together with feature.AllPaths",
	"node MachinePaths.Counted": "agent/node/facts reports it with feature.AllPaths",
	"node MachinePaths.Shared":  "agent/node/facts reports it with feature.AllPaths",
	"node MachinePaths.Special": "agent/node/facts reports it with feature.AllPaths",

	"task FormerImage": "sched sets it with feature.UnnamedInUpdates",
	"task OtherImage":  "sched sets it with feature.UnnamedInUpdates",
	"task SharesKept":  "sched sets it with feature.UnnamedInUpdates",

	"service GuardedPorts": "agent/manager/control sets it with feature.GuardedPorts",

	"service Sleep.Callers": "sched/sleep sets it with feature.WaitingSiblings",

	"volumeset StoreLosses":        "View.NoteStoreLoss raises it with feature.StoreLosses",
	"volumeset Copies.StoreLosses": "it is at most the set's StoreLosses",
	"volumeset RehearsalFailed":    "agent/backup/keeper sets it with feature.StoreLosses",
}

// TestReleasedFields: nothing new is stored without a level that keeps the last release out of the swarm.
func TestReleasedFields(t *testing.T) {
	today := map[string]string{}
	add := func(name string, value any) {
		today[name] = ""
		for _, key := range goldentest.Keys(reflect.TypeOf(value)) {
			today[name+" "+key] = ""
		}
	}
	for _, o := range everything() { // TestGolden checks that no kind is missing
		add(string(o.Kind()), o)
	}
	add("log entry", wireBatch{})
	add("snapshot head", snapshotHead{})
	add("snapshot line", snapshotLine{})
	for _, action := range actions(t) {
		today["action "+action] = ""
	}
	releasedtest.Check(t, "fields", today, nil)

	last, added := releasedtest.Last(), releasedtest.Added(t, "fields", today)
	for _, name := range added {
		if !waits(name) {
			t.Errorf("%q is stored, and %s does not know it: store it only when View.Level is %d (level.go), and say "+
				"in the table unreleased where it waits", name, last.Version, last.Level+1)
		}
	}
	for name := range unreleased {
		if !slices.Contains(added, name) {
			t.Errorf("%q is released, or is not stored: remove it from the table unreleased", name)
		}
	}
	switch {
	case len(added) > 0 && Level == last.Level:
		t.Errorf("Level is still that of %s, although more is stored: raise it", last.Version)
	case Level != last.Level && Level != last.Level+1:
		t.Errorf("Level is %d, and that of %s is %d: all changes until the next release share one level",
			Level, last.Version, last.Level)
	}
}

// waits reports whether unreleased has the name, or something that contains it.
func waits(name string) bool {
	for above, where := range unreleased {
		if where != "" && regexp.MustCompile(`^`+regexp.QuoteMeta(above)+`($|[ .])`).MatchString(name) {
			return true
		}
	}
	return false
}

// actions returns the values of Action's constants, of which the package has no list.
func actions(t *testing.T) (values []string) {
	t.Helper()
	text, err := os.ReadFile("batch.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`\w +Action += "(.*)"`).FindAllSubmatch(text, -1) {
		values = append(values, string(m[1]))
	}
	return values
}
