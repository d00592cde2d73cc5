package health

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// restoredSwarm was restored a minute ago on the manager "new". Its backup has the node "old" with the volume "data".
func restoredSwarm(old swarm.NodeState) Swarm {
	restored := now.Add(-time.Minute)
	named := func(name string, role swarm.NodeRole, is swarm.NodeState, created time.Time) swarm.Node {
		n := node(name, is, "")
		n.ID, n.Spec.Role, n.CreatedAt = name, role, created
		return n
	}
	set := &state.VolumeSet{
		Volumes: []string{"data"}, Users: []state.VolumeUser{{Service: "db"}}, Holder: "old", Recovered: true,
		Policy: state.BackupPolicy(nil),
		Copies: []state.VolumeCopy{{Node: state.OffSite, Snapshot: "s", Taken: now.Add(-20 * time.Minute)}},
	}
	return Swarm{
		Nodes: []swarm.Node{
			named("new", swarm.NodeRoleManager, swarm.NodeStateReady, restored),
			named("old", swarm.NodeRoleWorker, old, now.Add(-24*time.Hour)),
		},
		Stats: api.Stats{Restored: restored, Backups: &state.BackupStatus{}, VolumeSets: []*state.VolumeSet{set}},
	}
}

func TestInheritedAgeIsNotTheLoss(t *testing.T) {
	type set = state.VolumeSet
	const rest = " than this restored swarm knows of)"
	for name, c := range map[string]struct {
		change func(*set)
		want   string
	}{
		"snapshots": {func(*set) {}, "the off-site store (at most 20m0s old: it may have newer data" + rest},
		"WAL": {func(s *set) { s.Copies[0].WAL = now.Add(-9 * time.Minute) },
			"the off-site store (at most 9m0s old: it may have newer data and WAL" + rest},
		"no upload is known": {func(s *set) { s.Copies, s.Keepers = nil, []string{"new"} },
			"new (none yet), the off-site store (age unknown: it may have newer data" + rest},
		"the first upload fails": {func(s *set) {
			s.Copies, s.Keepers = []state.VolumeCopy{{Node: state.OffSite, Err: "403"}}, []string{"new"}
		}, "new (none yet), the off-site store (none yet, failing)"},
		"uploaded since": {func(s *set) { s.Copies[0].Taken = now }, "the off-site store (0s old)"},
		"never restored": {func(s *set) { s.Recovered = false }, "the off-site store (20m0s old)"},
		"no store":       {func(s *set) { s.Copies, s.Policy.OffSite = nil, "" }, "none"},
	} {
		s := restoredSwarm(swarm.NodeStateDown)
		c.change(s.Stats.VolumeSets[0])
		got := strings.Join(lines(s.Problems(now)), "\n")
		if !strings.Contains(got, "; copies: "+c.want+" | ") {
			t.Errorf("%s: got\n%s\nwant %s", name, got, c.want)
		}
	}
}

// fixedLists answers with the lists of a Swarm.
type fixedLists struct{ Swarm }

func (l fixedLists) NodeList(context.Context, swarm.NodeListOptions) ([]swarm.Node, error) {
	return l.Nodes, nil
}

func (l fixedLists) ServiceList(context.Context, swarm.ServiceListOptions) ([]swarm.Service, error) {
	return l.Services, nil
}

func (l fixedLists) TaskList(context.Context, swarm.TaskListOptions) ([]swarm.Task, error) {
	return l.Tasks, nil
}

// TestUnheardNode: nothing is advised or concluded from what the backup says about a node.
func TestUnheardNode(t *testing.T) {
	s := restoredSwarm(swarm.NodeStateReady)
	s.Stats.VolumeSets[0].Copies[0].Taken = now.Add(-3 * time.Hour)
	s.Services = []swarm.Service{{ID: "s"}}
	s.Services[0].Spec.Labels = map[string]string{state.LabelWeb: "a.test:80"}
	s.Services[0].Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	s.Tasks = []swarm.Task{{NodeID: "old", Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}}
	read := func() Swarm {
		read, err := Read(t.Context(), fixedLists{s}, api.Client{}, &s.Stats)
		if err != nil {
			t.Fatal(err)
		}
		return read
	}
	want := []string{"warning node old has not reported to the leader yet, so its tasks count as running, but may " +
		"be gone | meshswarm node inspect --pretty old"}
	_, public := Public(read(), now)
	for _, got := range [][]Problem{read().Problems(now), public} {
		if diff := cmp.Diff(want, lines(got)); diff != "" {
			t.Error(diff)
		}
	}

	s.Stats.Restored = time.Time{}
	if got := read().Nodes[1].Status.State; got != swarm.NodeStateReady {
		t.Errorf("a node that has returned is %s", got)
	}
}

func TestAdviceToTakeOver(t *testing.T) {
	readOnly := snapshot.ErrReadOnly.Error()
	for name, c := range map[string]struct {
		err      string
		writable bool
		want     []string
	}{
		"before": {readOnly, false, []string{
			"warning swarm  cannot write its off-site backup: " + readOnly + " | meshswarm swarm take-over",
			"warning volume data cannot be copied to the off-site store: " + readOnly + " | meshswarm swarm take-over",
		}},
		"after": {readOnly, true, nil},
		"another error": {"403", true, []string{
			"warning swarm  cannot write its off-site backup, and the last backup is 1h0m0s old: 403 | " +
				"meshswarm backup --help",
			"warning volume data cannot be copied to the off-site store: 403 | meshswarm volume snapshots data",
		}},
	} {
		s := restoredSwarm(swarm.NodeStateReady)
		s.Stats.StoresWritable = c.writable
		s.Stats.Backups = &state.BackupStatus{Last: now.Add(-time.Hour), Err: c.err}
		s.Stats.VolumeSets[0].Copies[0].Err = c.err
		reasons := reason.TableOf(reason.FromError(snapshot.ErrReadOnly))
		s.Stats.Backups.Reasons, s.Stats.VolumeSets[0].Reasons = reasons, reasons
		if diff := cmp.Diff(c.want, lines(s.Problems(now))); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
		if s.Stats.Backups.Err != c.err || s.Stats.VolumeSets[0].Copies[0].Err != c.err {
			t.Errorf("%s: the caller's statistics have changed", name)
		}
	}
}

// TestRecoveryIsPublic: viewers, the dashboard and notifications get the same account of a recovery.
func TestRecoveryIsPublic(t *testing.T) {
	for name, change := range map[string]func(*Swarm){
		"an inherited age": func(*Swarm) {},
		"a restore": func(s *Swarm) {
			s.Stats.VolumeSets[0].Change = &state.HolderChange{Kind: "failover", To: "new", Source: state.OffSite}
		},
		"a take-over": func(s *Swarm) {
			s.Stats.StoresWritable = true
			s.Stats.Backups.SetErr(reason.FromError(snapshot.ErrReadOnly))
		},
	} {
		s := restoredSwarm(swarm.NodeStateDown)
		change(&s)
		listed, _ := Public(s, now)
		if diff := cmp.Diff(lines(s.Problems(now)), lines(listed.Problems(now))); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
		if !listed.Stats.Restored.Equal(s.Stats.Restored) {
			t.Errorf("%s: the time of the restore is hidden", name)
		}
	}
}
