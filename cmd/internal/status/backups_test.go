package status

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestCostOfDisaster(t *testing.T) {
	now := time.Date(2027, 1, 4, 12, 34, 0, 0, time.UTC)
	set := func(name string, change func(*state.VolumeSet, *state.VolumeCopy)) *state.VolumeSet {
		s := &state.VolumeSet{
			Volumes: []string{name}, Users: []state.VolumeUser{{Service: "app"}}, Policy: state.BackupPolicy(nil),
			Holder: "holder",
			Copies: []state.VolumeCopy{{Node: state.Outside, Snapshot: "a", Taken: now.Add(-34 * time.Minute)}},
		}
		change(s, &s.Copies[0])
		return s
	}
	replicated := set("replicated", func(s *state.VolumeSet, _ *state.VolumeCopy) {
		s.Policy, s.Copies = state.CopyPolicy{Copies: 1, Every: time.Minute}, nil
	})
	sets := []*state.VolumeSet{
		replicated,
		set("uploads", func(*state.VolumeSet, *state.VolumeCopy) {}),
		set("pgdata", func(_ *state.VolumeSet, c *state.VolumeCopy) { c.Following = true }),
		set("behind", func(_ *state.VolumeSet, c *state.VolumeCopy) { c.WAL = now.Add(-21 * time.Minute) }),
		set("failing", func(_ *state.VolumeSet, c *state.VolumeCopy) { c.Taken = now.Add(-150 * time.Minute) }),
		set("refused", func(_ *state.VolumeSet, c *state.VolumeCopy) {
			c.Following, c.WAL, c.Err = true, now.Add(-3*time.Minute), "no route to host"
		}),
		set("stopped", func(s *state.VolumeSet, _ *state.VolumeCopy) { s.Status.Final = "a" }),
		set("new", func(s *state.VolumeSet, _ *state.VolumeCopy) { s.Copies = nil }),
		set("unused", func(s *state.VolumeSet, _ *state.VolumeCopy) { s.Users = nil }),
		set("holder-lost", func(s *state.VolumeSet, c *state.VolumeCopy) {
			s.Holder, c.Following = "lost", true
		}),
		set("with-wal", func(s *state.VolumeSet, c *state.VolumeCopy) {
			s.Volumes, s.Status.WAL = []string{"with-wal", "without-1", "without-2"}, "with-wal"
			c.Following, c.WAL = true, now
		}),
	}
	nodes := []swarm.Node{{ID: "holder", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}}
	var out strings.Builder
	printBackups(&out, statusBackups(nodes, sets, now))
	const want = `
VOLUMES | OFF-SITE UPLOADS | LOSING ALL MACHINES NOW COSTS
behind | every 1h | the last 21m
failing | every 1h | the last 2h30m
holder-lost | every 1h | the last 34m
new | every 1h | everything
pgdata | WAL every 1m | the last 1m
refused | every 1h | the last 3m
replicated | none | everything
stopped | every 1h | nothing
uploads | every 1h | the last 34m
with-wal | WAL every 1m | the last 1m
without-1, without-2 | every 1h | the last 34m
`
	table, note, _ := strings.Cut(strings.ReplaceAll(out.String(), "\t", " | "), "A recovered database")
	if diff := cmp.Diff(want, table); diff != "" || note == "" {
		t.Errorf("the note is %q, and the table differs:\n%s", note, diff)
	}
	if got := statusBackups(nodes, sets[:1], now); len(got) > 0 {
		t.Errorf("a swarm without off-site backups lists %+v", got)
	}
}
