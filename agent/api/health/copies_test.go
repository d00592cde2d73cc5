package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestCopyProblems(t *testing.T) {
	var nodes []swarm.Node
	for id, s := range map[string]swarm.NodeState{"a": "ready", "b": "ready", "c": "down"} {
		nodes = append(nodes, swarm.Node{
			ID: id, Description: swarm.NodeDescription{Hostname: "node-" + id}, Status: swarm.NodeStatus{State: s},
		})
	}
	type set = state.VolumeSet
	failOver := func(s *set, source string) {
		s.Holder = "c"
		s.Change = &state.HolderChange{Kind: state.ChangeFailover, Phase: state.PhaseRestoring, To: "b", Source: source}
	}
	for want, change := range map[string]func(*set){
		"":                                      func(*set) {},
		"info: data has no copy on node-b yet":  func(s *set) { s.Copies = nil },
		"warning: data has no copy on node-b":   func(s *set) { s.Copies, s.CreatedAt = nil, now.Add(-2*time.Hour) },
		"node-b that is late: it is 4m0s old":   func(s *set) { s.Copies[0].Taken = now.Add(-4 * time.Minute) },
		"1h0m0s old, too old for a failover":    func(s *set) { s.Copies[0].Taken = now.Add(-time.Hour) },
		"cannot be copied to node-b: disk full": func(s *set) { s.Copies[0].Err = "disk full" },
		"no copy on the off-site store yet":     func(s *set) { s.Policy.OffSite = "s3" },
		"set meshswarm.volumes.pause=auto": func(s *set) {
			s.Status.Err, s.Status.OverBudget = "needs 3s",
				true
		},
		"with its snapshots: dump failed":         func(s *set) { s.Status.Err = "dump failed" },
		"error: data is fenced":                   func(s *set) { s.Status.Fenced = true },
		"warning: data stays":                     func(s *set) { s.Problem = "stays" },
		"info: data is no longer replicated, but": func(s *set) { s.Policy = state.CopyPolicy{} },

		"warning: data is on node-c, which is lost; copies: node-b (1m0s old)": func(s *set) { s.Holder = "c" },

		"which is lost; copies: node-b (1m0s old)": func(s *set) { s.Holder, s.Copies[0].Following = "c", true },
		"is restored on node-b, but waits until 2000-01-01 00:05:00 UTC: its old node may": func(s *set) {
			ends := time.Date(2000, 1, 1, 0, 5, 0, 0, time.UTC)
			s.Holder, s.Change = "c", &state.HolderChange{Kind: state.ChangeFailover, To: "b", LeaseEnds: ends}
		},

		"a failover is due 1m0s after the loss → meshswarm volume ls": func(s *set) { s.Holder = "c" },
		"(1m0s old) → meshswarm volume restore data": func(s *set) {
			s.Holder, s.Problem = "c", "gets no failover"
		},

		"last writes with `meshswarm volume restore data` → on node-c: meshswarm up": func(s *set) {
			s.Holder, s.Policy.Failover, s.Status.Stopping = "c", 0, true
		},
		"start node-c, or if it is gone for good": func(s *set) {
			s.Holder, s.Problem, s.Contacts = "c", "waits", []state.KeeperContact{{Node: "b", Restart: "1"}}
		},
		"it is 30m0s old, and a new copy is due every 10m0s": func(s *set) {
			s.Policy.AutoEvery, s.Status.Every, s.Copies[0].Taken = true, 10*time.Minute, now.Add(-30*time.Minute)
		},

		"no off-site backup for 1m0s": func(s *set) { s.OffSiteEnded = now.Add(-time.Minute) },
		"could not be snapshotted for a change of service app 0s ago: full": func(s *set) {
			s.Requests = []state.SnapshotRequest{{Service: "app", Since: now}, {Service: "db", Since: now}}
			s.Requests[0].Err = "full"
		},

		"error: data is on a removed node, which is lost": func(s *set) { s.Holder, s.Policy.Failover = "x", 0 },
		"error: data (with wal) has changed nodes": func(s *set) {
			s.Volumes, s.Later, s.Problem = []string{"data", "wal"}, 2, "has changed nodes"
		},
		"info: data is moving from node-a to node-b": func(s *set) {
			s.Change = &state.HolderChange{Kind: state.ChangeMove, To: "b"}
		},
		"is moving from node-a to node-b (copying: 3KiB) → meshswarm status --watch": func(s *set) {
			s.Change = &state.HolderChange{Kind: state.ChangeMove, To: "b", Phase: "copying", Bytes: 3072, Total: 9}
		},
		"is moving from node-a to node-b (stopping) →": func(s *set) {
			s.Change = &state.HolderChange{Kind: state.ChangeMove, To: "b", Phase: "stopping", Bytes: 1, Total: 9}
		},
		"is being restored to snapshot s (copying: 1B of 9B) →": func(s *set) {
			s.Change = &state.HolderChange{Kind: "restore", Snapshot: "s", Phase: "copying", Bytes: 1, Total: 9}
		},
		"restored on node-b from the off-site store: 1KiB of 2KiB → meshswarm status --watch": func(s *set) {
			failOver(s, state.OffSite)
			s.Change.Bytes, s.Change.Total = 1024, 2048
		},
		"restored on node-b from the copy on node-b →": func(s *set) { failOver(s, "b") },
		"restored on node-b from a copy →":             func(s *set) { failOver(s, "") },
		"restored on node-b from the copy on node-b, or a newer one →": func(s *set) {
			failOver(s, "b")
			s.Policy.OffSite = "s3"
		},
		"warning: data has been on node-a since a failover 0s ago": func(s *set) {
			s.Last = &state.HolderChange{Kind: state.ChangeFailover, To: "a", Since: now}
		},
		"info: data has been on node-a since a failover 1h0m0s ago": func(s *set) {
			s.Last = &state.HolderChange{Kind: state.ChangeFailover, To: "a", Since: now.Add(-time.Hour)}
		},
		"info: data has been on node-a since a restore 0s ago": func(s *set) {
			s.Last = &state.HolderChange{Kind: state.ChangeFailover, To: "a", Since: now, ByHand: true}
		},
		"continues from a copy that was 40s old": func(s *set) {
			s.Last = &state.HolderChange{
				Kind: state.ChangeFailover, To: "a", Since: now, Started: now, Taken: now.Add(-40 * time.Second),
			}
		},
		"warning: data-fork holds the data that node-b wrote": func(s *set) {
			s.Volumes, s.Forks = nil, []state.Fork{{Node: "b", Volume: "data-fork"}}
		},
		"info: data cannot be restored from the nodes to a time between 2000-01-01 00:00:00 and": func(s *set) {
			from := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
			s.Copies = append(s.Copies, state.VolumeCopy{Node: "a", Gaps: 1, GapFrom: from, GapTo: now},
				state.VolumeCopy{Node: state.OffSite, Gaps: 1, GapTo: now.Add(-gapNamed - time.Second)})
		},
		"→ meshswarm volume export f -o f.tar": func(s *set) { s.Forks = []state.Fork{{Node: "b", Volume: "f"}} },
		"warning: data has a problem on node-b: damaged": func(s *set) {
			s.Faults = []state.NodeFault{{Node: "b", Err: "damaged"}, {Node: "c", Err: "it has left the set"}}
		},
		"warning: data is still on its former holder node-b: in use": func(s *set) {
			s.Former = []state.FormerHolder{{Node: "b", Volumes: s.Volumes, Err: "in use"}}
		},
	} {
		s := &set{
			Volumes: []string{"data"}, Users: []state.VolumeUser{{Service: "db"}}, Holder: "a", Keepers: []string{"b"},
			Policy: state.CopyPolicy{Copies: 1, Every: time.Minute, Failover: time.Minute, MaxAge: 15 * time.Minute},
			Copies: []state.VolumeCopy{{Node: "b", Snapshot: "s", Taken: now.Add(-time.Minute)}},
		}
		s.CreatedAt = now
		change(s)
		var got []string
		for _, p := range copyProblems(nodes, []*set{s}, now) {
			got = append(got, p.Severity+": "+p.Name+" "+p.Text+" → "+p.Command)
		}
		if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestLostCacheIsNoProblem(t *testing.T) {
	s := &state.VolumeSet{
		Volumes: []string{"tmp"}, Users: []state.VolumeUser{{Service: "web"}}, Holder: "gone",
		Unnamed: true, BackupOnly: true, Caches: true, Policy: state.BackupPolicy(nil),
	}

	if got := copyProblems(nil, []*state.VolumeSet{s}, now); len(got) > 0 {
		t.Errorf("got %+v", got)
	}
}

func TestOldSnapshotIsNoProblem(t *testing.T) {
	nodes := []swarm.Node{{ID: "a", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}}
	for name, change := range map[string]func(*state.VolumeSet){
		"the interval has grown": func(s *state.VolumeSet) { s.Status.Every = time.Hour },
		"the WAL follows":        func(s *state.VolumeSet) { s.Copies[0].Following = true },
		"it has just followed":   func(s *state.VolumeSet) { s.Copies[0].WAL = now.Add(-time.Minute) },
	} {
		s := &state.VolumeSet{
			Volumes: []string{"data"}, Holder: "a", Keepers: []string{"b"},
			Policy: state.CopyPolicy{Every: time.Minute, AutoEvery: true, Failover: 1, MaxAge: 15 * time.Minute},
			Copies: []state.VolumeCopy{{Node: "b", Snapshot: "s", Taken: now.Add(-time.Hour)}},
		}
		change(s)
		if got := copyProblems(nodes, []*state.VolumeSet{s}, now); len(got) > 0 {
			t.Errorf("%s: %q", name, lines(got))
		}
	}
}

// TestMoveIsNoProblem: a task waits while its predecessor stops and the last changes are sent, which may take longer
// than the grace time of notifications.
func TestMoveIsNoProblem(t *testing.T) {
	move := func(phase state.ChangePhase) *state.HolderChange {
		return &state.HolderChange{Kind: state.ChangeMove, Phase: phase, Since: now}
	}
	for name, c := range map[string]struct {
		set     state.VolumeSet
		user    string
		minutes time.Duration
		want    string
	}{
		"stopping":        {state.VolumeSet{Change: move(state.PhaseStopping)}, "db", 1, Info},
		"finishing":       {state.VolumeSet{Change: move(state.PhaseFinishing)}, "db", 1, Info},
		"arriving":        {state.VolumeSet{Last: move(state.PhaseFinishing), Arriving: true}, "db", 1, Info},
		"stuck":           {state.VolumeSet{Change: move(state.PhaseFinishing)}, "db", 6, Error},
		"not stopped yet": {state.VolumeSet{Change: move(state.PhaseCopying)}, "db", 1, Error},
		"arrived":         {state.VolumeSet{Last: move(state.PhaseFinishing)}, "db", 1, Error},
		"of another":      {state.VolumeSet{Change: move(state.PhaseStopping)}, "web", 1, Error},
		"a failover":      {state.VolumeSet{Change: &state.HolderChange{Kind: state.ChangeFailover}}, "db", 1, Error},
	} {
		c.set.Volumes, c.set.Users, c.set.Holder = []string{"data"}, []state.VolumeUser{{Service: c.user}}, "id1"
		s := swarm.Service{ID: "s", ServiceStatus: &swarm.ServiceStatus{DesiredTasks: 1}}
		s.Spec.Name = "db"
		got := problemsOf([]swarm.Node{node("a", swarm.NodeStateReady, "")}, []swarm.Service{s},
			[]swarm.Task{task(1, swarm.TaskStatePending, c.minutes, "waits")},
			api.Stats{VolumeSets: []*state.VolumeSet{&c.set}}, now)
		if len(got) == 0 || got[0].Severity != c.want {
			t.Errorf("%s: the worst is no %s: %q", name, c.want, lines(got))
		}
	}
}
