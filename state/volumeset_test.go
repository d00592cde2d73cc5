package state

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func copyLabels(text string) map[string]string {
	labels := map[string]string{}
	for pair := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(pair, "=")
		labels["meshswarm.volumes."+key] = value
	}
	return labels
}

func TestParseCopyPolicy(t *testing.T) {
	const s, m = time.Second, time.Minute
	for text, want := range map[string]CopyPolicy{
		"wait=0s":                        {},
		"copies=0 every=5m failover=30s": {},
		"copies=2":                       {Copies: 2, Every: m, Pause: 2 * s},
		"outside=s3 keep=3 pause=1s":     {Every: m, Pause: s, Keep: "3", OffSite: "s3"},
		"copies=1 failover=1m":           {Copies: 1, Every: m, Pause: 2 * s, Failover: m, MaxAge: 16 * m},
		"copies=1 every=1h failover=1m":  {Copies: 1, Every: 60 * m, Pause: 2 * s, Failover: m, MaxAge: 181 * m},
	} {
		got, err := ParseCopyPolicy(copyLabels(text))
		got.AutoEvery, got.AutoPause, got.WAL = false, false, WALOff // copy_policy_test.go checks these
		if err != nil || got != want {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{
		"copies=-1":                       "from 0 to 8",
		"copies=":                         "from 0 to 8",
		"copies=1 every=0s":               "volumes.every",
		"copies=1 pause=soon":             "volumes.pause",
		"copies=1 failover=1s":            "from 5s",
		"failover=30s":                    "no effect without copies",
		"outside=s3 failover=30s":         "needs a copy on another node",
		"copies=1 max-age=1h":             "no effect without meshswarm.volumes.failover",
		"copies=1 failover=1m max-age=1m": "may be 1m0s old",
	} {
		if got, err := ParseCopyPolicy(copyLabels(text)); err == nil || !strings.Contains(err.Error(), want) ||
			got.Active() {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}

func FuzzParseCopyPolicy(f *testing.F) {
	f.Add("copies=1 every=1h failover=1m max-age=3h")
	f.Add("outside=s3 pause=9999999h")
	f.Fuzz(func(t *testing.T, text string) {
		p, _ := ParseCopyPolicy(copyLabels(text))
		if p.Active() != (p != CopyPolicy{}) || (p.Failover > 0 && (p.Copies == 0 || p.MaxAge <= p.Every)) {
			t.Errorf("%+v", p)
		}
	})
}

// TestVolumeSetReports: a node changes only what is its own to report, and only at the set's epoch.
func TestVolumeSetReports(t *testing.T) {
	set := func(kind ChangeKind, phase ChangePhase) *VolumeSet {
		return &VolumeSet{
			Holder: "holder", Epoch: 2, Arriving: true, Keepers: []string{"keeper", "other"}, Terms: 5,
			Policy: CopyPolicy{Failover: time.Minute}, Retired: []string{"retired"},
			Change: &HolderChange{ID: "c", Kind: kind, From: "holder", To: "target", Phase: phase},
			Former: []FormerHolder{{Node: "former", Volumes: []string{"data"}, Fork: true}},
		}
	}
	all := func(phase ChangePhase) VolumeSetReport {
		return VolumeSetReport{
			Epoch: 2, Status: &HolderStatus{Size: 7}, Terms: 5,
			GaveUp: true, Forks: []string{"a\n", "b"}, Deleted: true,
			Copies: []VolumeCopy{
				{Node: "keeper", Snapshot: "s", Taken: t0}, {Node: "stranger", Snapshot: "s", Taken: t0},
			},
			Change: &ChangeReport{ID: "c", Phase: phase, Done: true, Snapshot: "s"},
		}
	}
	copied := func(s *VolumeSet) { s.Copies = []VolumeCopy{{Node: "keeper", Snapshot: "s", Taken: t0}} }
	held := func(s *VolumeSet) {
		copied(s)
		s.Arriving, s.Status.Size, s.Obeyed = false, 7, Lease{time.Minute, s.Keepers}
	}
	for name, c := range map[string]struct {
		node   string
		kind   ChangeKind
		phase  ChangePhase
		report func(*VolumeSetReport)
		want   func(*VolumeSet)
	}{
		"a stranger":                      {node: "stranger"},
		"another keeper":                  {node: "other"},
		"a keeper":                        {node: "keeper", want: copied},
		"an earlier epoch":                {node: "holder", report: func(r *VolumeSetReport) { r.Epoch = 1 }},
		"the holder about the last pass":  {node: "holder", kind: ChangeMove, phase: PhaseFinishing, want: held},
		"the target about another change": {node: "target", report: func(r *VolumeSetReport) { r.Change.ID = "b" }},
		"the holder about its failover": {node: "holder", kind: ChangeFailover, phase: PhaseRestoring, want: held,
			report: func(r *VolumeSetReport) { r.Change.Err = "no" }},
		"earlier terms": {node: "holder", report: func(r *VolumeSetReport) { r.Terms = 4 },
			want: func(s *VolumeSet) { held(s); s.Obeyed = Lease{} }},
		"the target about an earlier phase": {node: "target", kind: ChangeMove, phase: PhaseFinishing,
			report: func(r *VolumeSetReport) { r.Change.Phase = PhaseCopying }},
		"the target": {node: "target", kind: ChangeFailover, phase: PhaseRestoring,
			want: func(s *VolumeSet) { s.Change.Done, s.Change.Snapshot = true, "s" }},
		"a stranger's fault": {node: "stranger", report: func(r *VolumeSetReport) { r.Fault = "damaged" }},
		"a keeper's fault": {node: "other", report: func(r *VolumeSetReport) { r.Fault = "damaged\n" },
			want: func(s *VolumeSet) { s.Faults = []NodeFault{{"other", "damaged "}} }},
		"a retired node": {node: "retired", want: func(s *VolumeSet) { s.Retired = []string{} }},
		"a former holder": {node: "former",
			want: func(s *VolumeSet) { s.Former, s.Forks = []FormerHolder{}, []Fork{{"former", "a ", t0}} }},
	} {
		before, want, r := set(c.kind, c.phase), set(c.kind, c.phase), all(c.phase)
		if c.report != nil {
			c.report(&r)
		}
		if c.want != nil {
			c.want(want)
		}
		got := before.WithReport(c.node, r, t0)
		if d := cmp.Diff(want, got) + cmp.Diff(set(c.kind, c.phase), before) +
			cmp.Diff(got, got.WithReport(c.node, r, t0)); d != "" {
			t.Errorf("%s:\n%s", name, d)
		}
	}
}

// A keeper can report the final snapshot before the holder has reported that it took it.
func TestKeeperOvertakesHolder(t *testing.T) {
	older := VolumeCopy{Node: "keeper", Snapshot: "older", Taken: t0}
	final := VolumeCopy{Node: "keeper", Snapshot: "final", Taken: t0.Add(time.Second)}
	s := &VolumeSet{Holder: "holder", Keepers: []string{"keeper"}, Epoch: 1, Copies: []VolumeCopy{older}}
	s = s.WithReport("keeper", VolumeSetReport{Epoch: 1, Copies: []VolumeCopy{final}}, t0)
	late := VolumeSetReport{Epoch: 1, Status: &HolderStatus{Final: "final"}, Copies: []VolumeCopy{older}}
	if got := s.WithReport("holder", late, t0); !got.HasFinal("keeper") {
		t.Errorf("the keeper has lost the final snapshot: %+v", got.Copies)
	}
	late.Status.Final = "older" // the holder's clock was set back
	if got := s.WithReport("holder", late, t0); !got.HasFinal("keeper") {
		t.Errorf("the holder's report of the final snapshot is ignored: %+v", got.Copies)
	}
}

func TestVolumeIsInOneSet(t *testing.T) {
	s := New()
	create := func(id string, volumes ...string) error {
		return s.Apply(s.View().Index()+1,
			Batch{Ops: []Op{{Action: Create, Object: &VolumeSet{ID: id, Volumes: volumes}}}})
	}
	if err := errors.Join(create("a", "data", "logs"), create("b", "Data")); err != nil {
		t.Fatal(err)
	}
	if err := create("c", "logs"); !errors.Is(err, ErrNameConflict) {
		t.Errorf("a second set for a volume: %v", err)
	}
	if v := s.View(); v.VolumeSetOf("logs").ID != "a" || v.VolumeSetOf("Data").ID != "b" || v.VolumeSetOf("x") != nil {
		t.Error("volumes do not lead to their sets")
	}
}

// TestRecoveredVolumeSet: snapshots of a later epoch count only after a recovery, and only from the set's nodes.
func TestRecoveredVolumeSet(t *testing.T) {
	s := &VolumeSet{
		Volumes: []string{"data"}, Holder: "holder", Epoch: 2, Keepers: []string{"keeper"}, Retired: []string{"old"},
		Former: []FormerHolder{{Node: "keeper"}}, Obeyed: Lease{time.Minute, []string{"keeper"}},
	}
	later := VolumeSetReport{Epoch: 2, Later: 4}
	if got := s.WithReport("keeper", later, t0).WithReport("holder", later, t0); !got.Open() || got.Epoch != 2 {
		t.Errorf("without a recovery: %+v", got)
	}
	s = s.AfterRecovery()
	if len(s.Retired)+len(s.Obeyed.Keepers) > 0 || !s.Former[0].Fork {
		t.Errorf("a recovered set deletes, or relies on a lease: %+v", s)
	}
	for node, open := range map[string]bool{"stranger": true, "keeper": false, "old": false} {
		if got := s.WithReport(node, later, t0); got.Open() != open {
			t.Errorf("after the report of %s: %+v", node, got)
		}
	}
	if got := s.WithReport("keeper", later, t0).WithReport("holder", later, t0); !got.Open() || got.Epoch != 4 {
		t.Errorf("a holder that has the later snapshots, too: %+v", got)
	}
}

// A copy counts as up to date only while its holder could report otherwise.
func TestCopiesTextWithWAL(t *testing.T) {
	now := time.Unix(3600, 0)
	contacts := []KeeperContact{{Node: "b", Heard: now.Add(-time.Minute)}}
	for want, change := range map[string]func(*VolumeSet){
		"b (up to date)": func(*VolumeSet) {},
		"b (1m0s old)":   func(s *VolumeSet) { s.Contacts = contacts },
		"b (10m0s old)":  func(s *VolumeSet) { s.Status.Stopping = true },
		"b (10m0s old), c (none yet)": func(s *VolumeSet) {
			s.Retired = []string{"c"}
			*s = *s.AfterRecovery()
		},
	} {
		s := &VolumeSet{Volumes: []string{"data"}, Keepers: []string{"b"}, Copies: []VolumeCopy{
			{Node: "b", Snapshot: "1", Taken: time.Unix(1, 0), Following: true, WAL: now.Add(-10 * time.Minute)},
		}}
		change(s)
		if got := s.CopiesText(func(id string) string { return id }, now); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
