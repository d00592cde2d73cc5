package state

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/reason"
)

func TestVolumeSetSetReasons(t *testing.T) {
	first, second := reason.Sprintf("needs %s", reason.Private("a path")), reason.Public("was lost")
	s := &VolumeSet{Problem: first.String()}
	s.SetReasons(first)
	s.Last = &HolderChange{Err: second.String()}
	s.SetReasons(second, reason.Public("is in no field"))
	if want := reason.TableOf(first, second); s.Reasons != want {
		t.Errorf("after two texts: %q, want %q", s.Reasons, want)
	}
	s.Problem = "has no entry"
	s.SetReasons()
	if want := reason.TableOf(second); s.Reasons != want {
		t.Errorf("after a text was overwritten: %q, want %q", s.Reasons, want)
	}
}

// TestEachReportedTextKeepsItsMarks: every text of a report arrives in the set with its entry.
func TestEachReportedTextKeepsItsMarks(t *testing.T) {
	m := reason.Sprintf("cannot read %s", reason.Private("a file"))
	text := m.String()
	for name, r := range map[string]VolumeSetReport{
		"status": {Status: &HolderStatus{Err: text}},
		"WAL":    {Status: &HolderStatus{NoWAL: text}},
		"copy":   {Copies: []VolumeCopy{{Node: OffSite, Err: text}}},
		"answer": {Answers: []SnapshotAnswer{{ID: "q", Err: text}}},
		"change": {Change: &ChangeReport{ID: "c", Err: text}},
		"former": {FormerErr: text},
		"fault":  {Fault: text},
	} {
		s := &VolumeSet{
			Holder: "a", Change: &HolderChange{ID: "c", To: "a"}, Former: []FormerHolder{{Node: "a"}},
			Requests: []SnapshotRequest{{ID: "q"}},
		}
		r.SetReasons(m)
		if got := s.WithReport("a", r, t0).Reasons; got != reason.TableOf(m) {
			t.Errorf("%s: the table is %q", name, got)
		}
	}
}

// TestReportedTableIsUntrusted: the set's table is built from the stored texts, and never copied.
func TestReportedTableIsUntrusted(t *testing.T) {
	problem := reason.Private("a constraint")
	s := &VolumeSet{Holder: "holder", Problem: problem.String(), Reasons: reason.TableOf(problem)}
	secret := strings.Repeat("x", maxReportText)
	long := reason.Sprintf("a\nb: %s, and more", reason.Private(secret))
	clipped := reason.Sprintf("a b: %s", reason.Private(secret[len("a b: "):]+"…"))
	short := reason.Public("it cannot")
	padding := reason.Table(strings.Repeat(" ", maxReportTable))
	for name, c := range map[string]struct {
		node    string
		fault   reason.Message
		further reason.Table
		want    reason.Table
	}{
		"a clipped text":     {"holder", long, "", reason.TableOf(problem, clipped)},
		"an entry too many":  {"holder", short, " " + reason.TableOf(long), reason.TableOf(problem, short)},
		"too long a table":   {"holder", short, padding, s.Reasons},
		"a stranger's marks": {"stranger", reason.Public(s.Problem), "", s.Reasons},
	} {
		r := VolumeSetReport{Fault: c.fault.String(), Reasons: reason.TableOf(c.fault) + c.further}
		got := s.WithReport(c.node, r, t0)
		if again := got.WithReport(c.node, r, t0); got.Reasons != c.want || again.Reasons != c.want {
			t.Errorf("%s: the table is %q and then %q, want %q", name, got.Reasons, again.Reasons, c.want)
		}
	}
}
