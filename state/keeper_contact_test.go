package state

import (
	"testing"
	"time"
)

func TestKeeperContacts(t *testing.T) {
	s, now := &VolumeSet{Holder: "h", Keepers: []string{"k"}}, time.Unix(1000, 0)
	report := func(node, restart string) {
		now = now.Add(time.Minute)
		s = s.WithReport(node, VolumeSetReport{Contact: &KeeperContact{Node: "k", Restart: restart}}, now)
	}
	report("stranger", "1")
	if s.Contacts != nil {
		t.Errorf("from a node that is no keeper: %+v", s.Contacts)
	}
	report("k", "1")
	first := now
	report("k", "1")
	if len(s.Contacts) != 1 || !s.Contacts[0].Since.Equal(first) || !s.AwaitsHolder() {
		t.Errorf("after a repeated report: %+v", s.Contacts)
	}
	report("k", "2")
	if !s.Contacts[0].Since.Equal(now) {
		t.Errorf("after another restart: %+v", s.Contacts)
	}
	s = s.WithReport("k", VolumeSetReport{}, now)
	if s.Contacts != nil || s.AwaitsHolder() {
		t.Errorf("after the holder's return: %+v", s.Contacts)
	}
}

func TestKeeperPassesOnTheStop(t *testing.T) {
	running, stopped := HolderStatus{Run: "1", Final: "old"}, HolderStatus{Run: "1", Stopping: true, Final: "last"}
	for name, c := range map[string]struct {
		node      string
		stop      HolderStop
		was, want HolderStatus
	}{
		"with the final snapshot":  {"k", HolderStop{"1", "last"}, running, stopped},
		"without it":               {"k", HolderStop{Run: "1"}, running, HolderStatus{Run: "1", Stopping: true}},
		"the leader knows more":    {"k", HolderStop{Run: "1"}, stopped, stopped},
		"the holder has run again": {"k", HolderStop{"0", "last"}, running, running},
		"from another node":        {"x", HolderStop{"1", "last"}, running, running},
		"no stop":                  {node: "k"},
	} {
		s := &VolumeSet{Holder: "h", Keepers: []string{"k"}, Status: c.was}
		if got := s.WithReport(c.node, VolumeSetReport{Stop: c.stop}, time.Time{}).Status; got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestMaxCopyAge(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"copies=1 failover=5m":             185 * time.Minute,
		"copies=1 failover=5m max-age=2m":  2 * time.Minute,
		"copies=1 failover=5m max-age=20m": 20 * time.Minute,
		"copies=1 failover=5m every=1m":    20 * time.Minute,
	} {
		policy, err := ParseCopyPolicy(copyLabels(text))
		s := VolumeSet{Policy: policy, Status: HolderStatus{Every: time.Hour}}
		if got := s.MaxCopyAge(); err != nil || got != want {
			t.Errorf("%s: %s (%v), want %s", text, got, err, want)
		}
	}
}
