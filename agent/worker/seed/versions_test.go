package seed

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// versionsOf reads "SEED FLAGS, ...", in the order of their starts. Each version is named after its seed.
func versionsOf(text string) (all Versions) {
	for i, one := range strings.Split(text, ", ") {
		name, flags, _ := strings.Cut(one, " ")
		has := func(flag string) bool { return strings.Contains(flags, flag) }
		all = append(all, &Version{
			Volume: name, SeedID: name, Started: int64(i), Used: true,
			Changed: has("changed"), Running: has("running"), Examined: has("examined"),
		})
	}
	return all
}

func volumesOf(all ...*Version) (names string) {
	for _, c := range all {
		if c != nil {
			names += c.Volume
		}
	}
	return names
}

func TestVersions(t *testing.T) {
	// The task has the seed a.
	for text, want := range map[string]struct{ current, shared, exclusive, forks, obsolete string }{
		"a examined":                    {"a", "a", "a", "", ""},
		"a running":                     {"a", "a", "", "", ""},
		"b running":                     {"b", "", "", "", ""},
		"b changed":                     {"b", "b", "b", "", ""},
		"a examined, b running":         {"b", "a", "a", "", "a"},
		"a, b running":                  {"b", "a", "a", "", ""},
		"b changed, c examined":         {"b", "b", "b", "", "c"},
		"b changed, a running":          {"b", "a", "b", "b", ""},
		"b changed running, a running":  {"b", "b", "b", "", ""},
		"a running, b changed":          {"b", "a", "b", "", ""},
		"a changed running, b changed":  {"a", "a", "a", "b", ""},
		"a changed, b changed":          {"b", "b", "b", "a", ""},
		"b running, c changed, d fresh": {"c", "c", "c", "", ""},
	} {
		all, got := versionsOf(text), want
		got.current, got.shared = volumesOf(all.Current()), volumesOf(all.Shared("a", ""))
		got.exclusive = volumesOf(all.Exclusive("a", ""))
		got.forks, got.obsolete = volumesOf(all.Forks()...), volumesOf(all.Obsolete()...)
		if got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
}

func TestCrashUndoesNoUpdate(t *testing.T) {
	first, second := Release{SeedID: "1"}, Release{SeedID: "2"}
	c := &Version{SeedID: "2", Releases: map[string]Release{"web": second, "worker": first}}
	if c.NeedsUpdate("worker", first) || c.NeedsUpdate("worker", second) || !c.NeedsUpdate("web", first) {
		t.Error("only the rollback of web may change the files")
	}
	if !c.NeedsUpdate("worker", Release{SeedID: "1", Restarts: 1}) {
		t.Error("a restart of the service does not bring its files back")
	}
	c.SeedID = ""
	if !c.NeedsUpdate("worker", first) {
		t.Error("a task would start after half an update")
	}
}

func TestRecordIsOnlyForItsVolume(t *testing.T) {
	s := Store{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}
	labels := map[string]string{"id": "1"}
	must(t, s.SaveVersion(&Version{Volume: "v", Labels: labels}))
	if c, err := s.Version("v", map[string]string{"id": "2"}); c != nil || err != nil {
		t.Errorf("a later volume has %+v (%v)", c, err)
	}
	must(t, os.WriteFile(filepath.Join(s.Dir, "v"+versionSuffix), []byte("{"), 0o600))
	if c, err := s.Version("v", labels); c != nil || err != nil {
		t.Errorf("a damaged record is %+v (%v)", c, err)
	}
}
