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
	"deploy Run":                      "agent/internal/control refuses to queue a deploy",
	"deploy Safe":                     "it comes with a Run, or from the entry before",
	"node Paths.Provisional":          "agent/dispatch drops it below SeedLevel",
	"node Paths.Renewal":              "agent/dispatch drops it below SeedLevel",
	"node Volumes.Unchanged":          "agent/dispatch drops it below SeedLevel",
	"cluster LostVolumes.Unchanged":   "it is copied from a node's volume",
	"node Volumes.Seed":               "agent/dispatch drops it below SeedLevel",
	"cluster LostVolumes.Seed":        "it is copied from a node's volume",
	"node BindSources":                "validation refuses HabitBinds, without which no node is asked",
	"node Records":                    "sched/internal/placement writes them from RecordLevel",
	"volumeset Contacts":              "agent/dispatch drops it below AdaptLevel",
	"volumeset Status.Run":            "agent/dispatch drops it below AdaptLevel",
	"volumeset Status.Served":         "agent/dispatch drops it below AdaptLevel",
	"volumeset Former.Final":          "sched/volumeset sets it from AdaptLevel",
	"volumeset Policy.FixedMaxAge":    "it comes with Policy.AutoEvery",
	"cluster Backups.Volumes":         "agent/internal/control refuses it below BackupLevel",
	"volumeset BackupOnly":            "it comes with Backups.Volumes",
	"volumeset OwnKey":                "sched/volumeset sets it from BackupLevel",
	"volumeset Unnamed":               "sched/volumeset creates such sets from RecordLevel",
	"volumeset PolicyLevel":           "sched/volumeset sets it from AdaptLevel",
	"volumeset Policy.AutoEvery":      "it comes with PolicyLevel, or with a label that validation refuses",
	"volumeset Policy.AutoPause":      "it comes with PolicyLevel, or with a label that validation refuses",
	"volumeset Policy.WAL":            "it comes with PolicyLevel, or with a label that validation refuses",
	"volumeset Status.Every":          "holders report it only with Policy.AutoEvery",
	"volumeset Status.WAL":            "holders report it only with Policy.WAL",
	"volumeset Status.NoWAL":          "holders report it only with Policy.WAL",
	"volumeset Copies.Following":      "holders report it only with Policy.WAL",
	"volumeset Copies.WAL":            "holders report it only with Policy.WAL",
	"volumeset Change.Until":          "agent/internal/control refuses it below AdaptLevel",
	"volumeset Change.Lost":           "sched/volumeset sets it from AdaptLevel",
	"volumeset Last.Lost":             "it is copied from Change",
	"volumeset Last.Until":            "it is copied from Change",
	"cluster Access.People.Scope":     "agent/internal/control refuses it below StackLevel",
	"cluster Access.People.CreatedBy": "agent/internal/control sets it from StackLevel",
	"cluster Owners":                  "only stacks with a deployer get them",
	"service Stopped":                 "agent/internal/control refuses it below StackLevel",
	"task Deploy":                     "sched/task_factory.go sets it from StackLevel",
	"service Deploy":                  "only a Run sets it",
	"service Starting":                "it comes with Stopped",
	"task Stopped":                    "only the tasks of a stopped service get it",
	"task Reasons":                    "storedReasons returns none below ReasonLevel",
	"service Reasons":                 "storedReasons returns none below ReasonLevel",
	"node Reasons":                    "storedReasons returns none below ReasonLevel",
	"service Runs.Current.Reasons":    "storedReasons returns none below ReasonLevel",
	"service Runs.Last.Reasons":       "it is copied from Current",
	"cluster Backups.Reasons":         "storedReasons returns none below ReasonLevel",
	"certificate Failure.Reasons":     "storedReasons returns none below ReasonLevel",
	"cluster Records.Reasons":         "storedReasons returns none below ReasonLevel",
	"volumeset Reasons":               "storedReasons returns none below ReasonLevel",
	"certificate Failure.Code":        "agent/internal/web/cert sets it from ReasonLevel",
	"certificate Failure.Validation":  "it comes with Failure.Code",
	"task Readiness.Probe":            "sched/task_factory_readiness.go sets it from RunLevel",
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
