package seed

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// copiesOf reads "VERSION FLAGS, ...", in the order of their starts. Each copy is named after its version.
func copiesOf(text string) (all Copies) {
	for i, one := range strings.Split(text, ", ") {
		name, flags, _ := strings.Cut(one, " ")
		has := func(flag string) bool { return strings.Contains(flags, flag) }
		all = append(all, &Copy{
			Volume: name, Version: name, Started: int64(i), Used: true,
			Changed: has("changed"), Running: has("running"), Examined: has("examined"),
		})
	}
	return all
}

func volumesOf(all ...*Copy) (names string) {
	for _, c := range all {
		if c != nil {
			names += c.Volume
		}
	}
	return names
}

func TestCopies(t *testing.T) {
	// The task has version a.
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
		all, got := copiesOf(text), want
		got.current, got.shared = volumesOf(all.Current()), volumesOf(all.Shared("a", ""))
		got.exclusive = volumesOf(all.Exclusive("a", ""))
		got.forks, got.obsolete = volumesOf(all.Forks()...), volumesOf(all.Obsolete()...)
		if got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
}

func TestCrashUndoesNoUpdate(t *testing.T) {
	first, second := Release{Version: "1"}, Release{Version: "2"}
	c := &Copy{Version: "2", Releases: map[string]Release{"web": second, "worker": first}}
	if c.NeedsUpdate("worker", first) || c.NeedsUpdate("worker", second) || !c.NeedsUpdate("web", first) {
		t.Error("only the rollback of web may change the files")
	}
	if !c.NeedsUpdate("worker", Release{Version: "1", Restarts: 1}) {
		t.Error("a restart of the service does not bring its files back")
	}
	c.Version = ""
	if !c.NeedsUpdate("worker", first) {
		t.Error("a task would start after half an update")
	}
}

func TestRecordIsOnlyForItsVolume(t *testing.T) {
	s := Store{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}
	labels := map[string]string{"id": "1"}
	must(t, s.SaveCopy(&Copy{Volume: "v", Labels: labels}))
	if c, err := s.Copy("v", map[string]string{"id": "2"}); c != nil || err != nil {
		t.Errorf("a later volume has %+v (%v)", c, err)
	}
	must(t, os.WriteFile(filepath.Join(s.Dir, "v"+copySuffix), []byte("{"), 0o600))
	if c, err := s.Copy("v", labels); c != nil || err != nil {
		t.Errorf("a damaged record is %+v (%v)", c, err)
	}
}
