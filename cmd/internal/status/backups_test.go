package status

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestCostOfDisaster(t *testing.T) {
	now := time.Date(2027, 1, 4, 12, 34, 0, 0, time.UTC)
	set := func(name string, change func(*state.VolumeSet, *state.VolumeCopy)) *state.VolumeSet {
		s := &state.VolumeSet{
			Volumes: []string{name}, Users: []state.VolumeUser{{Service: "app"}}, Policy: state.BackupPolicy(nil),
			Holder: "holder",
			Copies: []state.VolumeCopy{{Node: state.OffSite, Snapshot: "a", Taken: now.Add(-34 * time.Minute)}},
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
	printBackups(&out, statusBackups(nodes, api.Stats{VolumeSets: sets}, now))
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
	if got := statusBackups(nodes, api.Stats{VolumeSets: sets[:1]}, now); len(got) > 0 {
		t.Errorf("a swarm without off-site backups lists %+v", got)
	}
}

func TestCostAfterRestore(t *testing.T) {
	now := time.Date(2027, 1, 4, 12, 34, 0, 0, time.UTC)
	restored, before := now.Add(-time.Minute), now.Add(-9*time.Minute)
	manager := swarm.Node{CreatedAt: restored, Spec: swarm.NodeSpec{Role: swarm.NodeRoleManager}}
	const rest = " than this restored swarm knows of"
	for name, c := range map[string]struct {
		taken, wal, restored time.Time
		want                 string
	}{
		"read-only": {
			taken: before, wal: before, restored: restored,
			want: "none | unknown: the store may have newer data and WAL" + rest,
		},
		"taken over":     {taken: before, want: "every 1h | unknown: the store may have newer data" + rest},
		"uploaded since": {taken: now, want: "every 1h | the last 1m"},
	} {
		stats := api.Stats{Restored: c.restored, VolumeSets: []*state.VolumeSet{{
			Volumes: []string{"data"}, Users: []state.VolumeUser{{Service: "db"}}, Policy: state.BackupPolicy(nil),
			Recovered: true,
			Copies:    []state.VolumeCopy{{Node: state.OffSite, Snapshot: "a", Taken: c.taken, WAL: c.wal}},
		}}}
		b := statusBackups([]swarm.Node{manager}, stats, now)[0]
		if got := b.UploadsText() + " | " + b.LossText(); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestCostOfPathsAndGaps(t *testing.T) {
	now := time.Now()
	inPlace := func(holder, volume string, paths map[string]string) *state.VolumeSet {
		return &state.VolumeSet{
			InPlace: true, HolderName: "n" + holder, Volumes: []string{volume}, Paths: paths,
			Policy: state.BackupPolicy(nil),
			Users:  []state.VolumeUser{{Service: "app"}},
			Copies: []state.VolumeCopy{{Node: state.OffSite, Snapshot: "a", Taken: now.Add(-5 * time.Minute)}},
		}
	}
	stats := api.Stats{
		VolumeSets: []*state.VolumeSet{
			inPlace("2", "spool", nil), inPlace("1", "spool", nil),
			inPlace("1", "p", map[string]string{"p": "/srv/db"}),
			{Volumes: []string{"copied"}, Users: []state.VolumeUser{{Service: "app"}},
				Policy: state.CopyPolicy{Copies: 1, Every: time.Minute}},
		},
		BackupGaps: []state.BackupGap{
			{Cause: state.GapOptedOut, Name: "copied", Service: "app", Node: "n1"},
			{Cause: state.GapShared, Name: "/mnt/media", Service: "app", Node: "n1"},
			{Cause: state.GapImage, Name: "shop_web", Service: "app"},
		},
	}

	var out strings.Builder
	printBackups(&out, statusBackups(nil, stats, now))

	const want = `
VOLUMES | OFF-SITE UPLOADS | LOSING ALL MACHINES NOW COSTS
/mnt/media on n1 | none | everything, because it is on storage that is not the node's own
/srv/db on n1 | every 1h | the last 5m
copied | none | everything, because service app exempts it with 'x-backup: false'
spool on n1 | every 1h | the last 5m
spool on n2 | every 1h | the last 5m
`
	if diff := cmp.Diff(want, strings.NewReplacer("\t", " | ", "`", "'").Replace(out.String())); diff != "" {
		t.Error(diff)
	}
}
