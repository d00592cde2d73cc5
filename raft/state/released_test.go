package state

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/integration/goldentest"
	"github.com/meshswarm/meshswarm/integration/releasedtest"
)

// unreleased has what this tree stores and the last release does not, each with the place where it waits for the next
// level: "service Spec.Shield": "agent/internal/control/validate refuses it". An entry includes the fields below it.
// A release empties the table.
var unreleased = map[string]string{
	"task Files":       "its route needs feature.FileTasks",
	"image":            "its route needs feature.ImageRecords",
	"task Renewed":     "only with task Files",
	"cluster SetAside": "sched writes it only with feature.SetAside",
	"deploy Record":    "agent/internal/control refuses it without feature.StackDefaults",
	"deploy Reasons":   "Deploy.SetOutcome writes it only with feature.DeployReasons",

	"part":                "Batch.Split makes them only with feature.LargeDeploys",
	"log entry Ops.Parts": "as part",
	"snapshot line Parts": "as part",

	"cluster Backups.Images":      "agent/internal/control refuses it without feature.ImageBackups",
	"cluster Backups.NamedImages": "only with cluster Backups.Images",

	"volumeset Copies.Gaps":    "agent/dispatch drops it without feature.RestoreGaps",
	"volumeset Copies.GapFrom": "as volumeset Copies.Gaps",
	"volumeset Copies.GapTo":   "as volumeset Copies.Gaps",

	"volumeset Change.LeaseEnds": "agent/dispatch drops it without feature.LeaseEnds",
	"volumeset Last.LeaseEnds":   "a copy of volumeset Change.LeaseEnds",

	"volumeset Passive":             "sched/volumeset writes it only with feature.VolumeUse",
	"volumeset Migrating":           "as volumeset Passive",
	"volumeset Migration":           "as volumeset Passive",
	"volumeset Requests.AfterHooks": "as volumeset Passive",

	"node Discards":                             "its route needs feature.StackVolumes",
	"node Volumes.Stack":                        "agent/dispatch drops it without feature.StackVolumes",
	"node External":                             "only with node Volumes.Stack",
	"node Volumes.ID":                           "as node Volumes.Stack",
	"cluster LostVolumes.Stack":                 "a copy of node Volumes.Stack",
	"cluster LostVolumes.ID":                    "a copy of node Volumes.ID",
	"cluster Access.People.Scope.RemoveVolumes": "agent/internal/control refuses it without feature.StackVolumes",
	"cluster Access.People.Scope.Confinement":   "agent/internal/control refuses it without feature.Confinement",
	"deploy Run.Scope.RemoveVolumes":            "a copy of a user's",
	"deploy Run.Scope.Confinement":              "a copy of a user's",
	"cluster Backups.Verification":              "its routes need feature.Rehearsals",
	"service Confinement":                       "only with a user's",

	"deploy StackID": "agent/internal/control writes it only with feature.StackIDs",
	"task StackID":   "only with deploy StackID",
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
