package sched

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// setCommand runs the commands of scenarios that are about volume sets. "nodes" are those that answer.
func (s *scenario) setCommand(f []string) (printed string) {
	s.settle()
	defer s.settle()
	v := s.store.View()
	planner := VolumePlanner(v, s.clock.Now())
	planner.NewID = s.newID
	var op state.Op
	var err error
	if len(f) > 1 {
		f[1] = volumeRef(f[1])
	}
	switch f[0] {
	case "use":
		set := s.store.View().VolumeSets()[0]
		return fmt.Sprintf("passive %v, migrating %v, migrated %q\n", set.Passive, set.Migrating, set.Migration.Service)
	case "show":
		return s.sets()
	case "copy": // the holders take snapshots, and send them
		s.eachSet(s.copySet)
		return ""
	case "final": // final VOLUME [PLACE…]: its holder has taken a final snapshot, and sent it to these
		s.finishSet(v.VolumeSetOf(f[1]), f[2:])
		return ""
	case "size": // size VOLUME MIB: its holder reports that
		set := v.VolumeSetOf(f[1])
		mib, _ := strconv.ParseInt(f[2], 10, 64)
		s.reportSet(set, set.Holder, state.VolumeSetReport{Status: &state.HolderStatus{Size: mib << 20}})
		return ""
	case "answer": // answer VOLUME [ERROR…]: its holder has taken the requested snapshots, or failed
		s.answerSet(v.VolumeSetOf(f[1]), strings.Join(f[2:], " "))
		return ""
	case "fail": // fail VOLUME NODE: the copies to that keeper fail
		set := v.VolumeSetOf(f[1])
		s.reportSet(set, set.Holder, state.VolumeSetReport{Copies: []state.VolumeCopy{{Node: f[2], Err: "broken"}}})
		return ""
	case "contact", "relay", "every", "follow":
		s.reportOutage(v.VolumeSetOf(f[1]), f[0], f[2:])
		return ""
	case "step": // the nodes do what the sets ask of them now
		s.eachSet(s.stepSet)
		return ""
	case "break": // break VOLUME REASON: the target of its change fails
		set := v.VolumeSetOf(f[1])
		s.reportSet(set, set.Change.To, state.VolumeSetReport{
			Change: &state.ChangeReport{ID: set.Change.ID, Err: strings.Join(f[2:], " ")},
		})
		return ""
	case "backup":
		s.backup = v
		return ""
	case "recover": // the sets are those of the backup, and their keepers report later snapshots
		for _, old := range s.backup.VolumeSets() {
			set, was := old.AfterRecovery(), v.VolumeSet(old.ID)
			s.apply(state.Op{Action: state.Update, Object: set, Expected: was.Modified})
			for _, id := range set.Keepers {
				s.reportSet(set, id, state.VolumeSetReport{Later: was.Epoch})
			}
		}
		return ""
	case "create": // create VOLUME NODE: `volume create`, which leaves one that exists as it is
		if v.Node(f[2]).Volume(f[1]) == nil {
			s.makeVolume(f[2], state.Volume{Name: f[1], Created: s.clock.Now()})
		}
		s.applyAny(planner.Adopt(f[1], v.Node(f[2])))
		return ""
	case "rm": // rm VOLUME NODE: `volume rm`
		s.command([]string{"rmvolume", f[2], f[1]})
		s.applyAny(planner.Removed(f[1], f[2]))
		return ""
	case "move": // move VOLUME NODE
		op, err = planner.Move(f[1], v.Node(f[2]))
	case "restore": // restore VOLUME [NODE]
		op, err = planner.FailOver(f[1], v.Node(strings.Join(f[2:], "")), "", false)
	case "force": // force VOLUME
		op, err = planner.ForceFailOver(f[1], nil, "", false)
	case "back": // back VOLUME SNAPSHOT: in place
		op, err = planner.Restore(f[1], f[2])
	case "snapshot": // snapshot VOLUME
		op, err = planner.Snapshot(f[1])
	default:
		s.t.Fatalf("unknown command set %q", f)
	}
	if err != nil {
		return err.Error() + "\n"
	}
	s.applyAny(planner.TakeOver(op))
	return ""
}

func (w *world) applyAny(ops []state.Op) {
	for _, op := range ops {
		w.apply(op)
	}
}

func (w *world) eachSet(do func(*state.VolumeSet)) {
	for _, set := range w.store.View().VolumeSets() {
		do(set)
	}
}

// reportSet stores a node's report like the dispatcher, if the node answers.
func (w *world) reportSet(seen *state.VolumeSet, node string, r state.VolumeSetReport) {
	v := w.store.View()
	if old := v.VolumeSet(seen.ID); old != nil && v.Node(node).Answers() {
		r.Epoch = seen.Epoch
		w.apply(state.Op{Action: state.Update, Object: old.WithReport(node, r, w.clock.Now()), Expected: old.Modified})
	}
}

func (w *world) copySet(set *state.VolumeSet) {
	if !set.Policy.Active() || !set.Open() {
		return
	}
	r := state.VolumeSetReport{Status: &state.HolderStatus{Size: set.Status.Size, Run: "run"}, Terms: set.Terms}
	for _, id := range append([]string{set.Holder}, set.Keepers...) {
		if w.store.View().Node(id).Answers() {
			r.Copies = append(r.Copies,
				state.VolumeCopy{Node: id, Snapshot: w.clock.Now().Format("s150405"), Taken: w.clock.Now()})
		}
	}
	w.reportSet(set, set.Holder, r)
}

// reportOutage stores a report that decides whether a failover waits.
func (w *world) reportOutage(set *state.VolumeSet, command string, args []string) {
	var r state.VolumeSetReport
	from, now := set.Holder, w.clock.Now()
	switch command {
	case "contact": // contact VOLUME KEEPER up|crashed|stopped AGO: what it has been through since it heard the holder
		ago, _ := time.ParseDuration(args[2])
		from, r.Contact = args[0], &state.KeeperContact{Heard: now.Add(-ago), Orderly: args[1] == "stopped"}
		if args[1] != "up" {
			r.Contact.Restart = now.String()
		}
	case "relay": // relay VOLUME KEEPER: it was stopped after it had got the final snapshot
		from, r.Stop = args[0], state.HolderStop{Run: "run", Final: "final"}
		r.Contact = &state.KeeperContact{Restart: "relay", Orderly: true}
		r.Copies = []state.VolumeCopy{{Node: from, Snapshot: "final", Taken: set.Copy(from).Taken.Add(time.Minute)}}
	case "every": // every VOLUME INTERVAL: the actual one
		r.Status = new(set.Status)
		r.Status.Every, _ = time.ParseDuration(args[0])
	case "follow": // follow VOLUME KEEPER: it gets the WAL
		r.Copies = []state.VolumeCopy{{Node: args[0], Following: true}}
	}
	w.reportSet(set, from, r)
}

func (w *world) answerSet(set *state.VolumeSet, err string) {
	var r state.VolumeSetReport
	for _, q := range set.Requests {
		a := state.SnapshotAnswer{ID: q.ID, Err: err}
		if err == "" {
			a.Snapshot, a.Taken = w.clock.Now().Format("r150405"), w.clock.Now()
		}
		r.Answers = append(r.Answers, a)
	}
	w.reportSet(set, set.Holder, r)
}

func (w *world) finishSet(set *state.VolumeSet, places []string) {
	status := state.HolderStatus{Stopping: w.store.View().Node(set.Holder).Leaving, Final: "final"}
	r := state.VolumeSetReport{Status: &status}
	for _, id := range append(places, set.Holder) {
		r.Copies = append(r.Copies, state.VolumeCopy{Node: id, Snapshot: status.Final, Taken: w.clock.Now()})
	}
	w.reportSet(set, set.Holder, r)
}

func (w *world) stepSet(set *state.VolumeSet) {
	v := w.store.View()
	if c := set.Change; c != nil {
		from := set.Copy(c.Source)
		w.reportSet(set, c.To, state.VolumeSetReport{Change: &state.ChangeReport{
			ID: c.ID, Phase: c.Phase, Done: true, Snapshot: from.Snapshot, Taken: from.Taken,
		}})
	}
	if set.Arriving && v.Node(set.Holder).Answers() {
		for _, name := range set.Volumes {
			if set.Paths[name] == "" {
				w.arrive(set, name)
			}
		}
		w.reportSet(set, set.Holder, state.VolumeSetReport{Status: &state.HolderStatus{}, Terms: set.Terms})
	}
	for _, f := range set.Former {
		n := w.store.View().Node(f.Node)
		if !n.Answers() || (set.Arriving && !f.Fork) {
			continue
		}
		had := n.Volume(f.Volumes[0]) != nil
		r, n := state.VolumeSetReport{GaveUp: true}, n.Clone()
		n.SetVolumes(slices.DeleteFunc(n.Volumes,
			func(v state.Volume) bool { return slices.Contains(f.Volumes, v.Name) }))
		n.Paths = slices.DeleteFunc(n.Paths,
			func(p state.DataPath) bool { return slices.Contains(f.Volumes, p.Volume) })
		w.apply(state.Op{Action: state.Update, Object: n, Expected: n.Modified})
		if f.Fork && had {
			r.Forks = []string{f.Volumes[0] + "-fork"}
			w.makeVolume(f.Node, state.Volume{Name: r.Forks[0]})
		}
		w.reportSet(set, f.Node, r)
	}
	for _, id := range set.Retired {
		w.reportSet(set, id, state.VolumeSetReport{Deleted: true})
	}
}

func (s *scenario) sets() string {
	var out strings.Builder
	for _, set := range s.store.View().VolumeSets() {
		fmt.Fprintf(&out, "%s on %s, epoch %d\n", set.Volumes, or(set.Holder), set.Epoch)
		line := func(name string, value any) {
			if text := fmt.Sprint(value); !slices.Contains([]string{"", "[]", "false", "{0s []}"}, text) {
				fmt.Fprintf(&out, "  %s: %s\n", name, text)
			}
		}
		line("copies", set.CopiesText(func(id string) string { return id }, s.clock.Now()))
		line("obeyed", set.Obeyed)
		if len(set.Users) == 0 && set.Policy.Active() {
			line("awaits", "the final snapshot")
		}
		line("arriving", set.Arriving)
		if c := set.Last; c != nil {
			line("last "+string(c.Kind), cmp.Or(c.Err, set.FailoverText(), "done"))
		}
		for _, f := range set.Former {
			line("former", fmt.Sprintf("%s, fork %t", f.Node, f.Fork))
			line("no fork if it equals", f.Final)
		}
		for _, f := range set.Forks {
			line("fork", f.Volume+" on "+f.Node)
		}
		for _, q := range set.Requests {
			line("request "+q.Reason, cmp.Or(q.Err, q.Snapshot, "pending"))
		}
		line("no longer off-site", !set.OffSiteEnded.IsZero())
		line("retired", set.Retired)
		line("spared", set.Spared)
		line("problem", set.Problem)
	}
	return cmp.Or(out.String(), "no sets\n")
}

// TestVolumeSetsProperty: whatever fails when, and however the service and its labels come and go, tasks get only the
// volumes that count, never in two places, a move loses no write, a copy stays, and the service runs again in the end.
//
//test:tags unraced
func TestVolumeSetsProperty(t *testing.T) {
	changes := map[state.ChangeKind]int{}
	for seed := range uint64(40) {
		s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
		rng, nodes := rand.New(rand.NewPCG(seed, 34)), []string{"a", "b", "c", "d"}
		var history []string
		run := func(line string) {
			history = append(history, line)
			before := s.store.View()
			s.command(strings.Fields(line))
			s.settle()
			if why := checkSet(before, s.store.View(), changes); why != "" {
				t.Fatalf("seed %d: %s\n%s\n%s%s", seed, why, strings.Join(history, "\n"), s.sets(), s.tasks(""))
			}
		}
		run("network ingress ingress")
		for _, n := range nodes {
			run("node " + n)
		}
		const copied = "label=meshswarm.volumes.copies=2 label=meshswarm.volumes.failover=10s"
		run("service db volume=data order=start-first " + copied)
		run("work")
		run("set copy")
		run("service reader volume=data:ro replicas=2")
		for range 150 {
			n := nodes[rng.IntN(len(nodes))]
			steps := []string{
				"work", "work", "set step", "set step", "set step", "set step", "set copy", "set copy", "leader",
				"advance 9s", "advance 21s", "set move data " + n, "set restore data", "node " + n + " state=down",
				"node " + n + " state=ready", "node " + n + " state=ready availability=active",
				"node " + n + " state=ready availability=active", "node " + n + " availability=drain",
				"set answer data",
			}
			if db := s.store.View().ServiceByName("db"); db == nil {
				steps = append(steps, "service db "+copied, "service db "+copied)
			} else if !db.PendingDelete {
				steps = append(steps, fmt.Sprint("service db image=db:", rng.IntN(3)), []string{
					"rm db", "service db label=other=1", "service db label=meshswarm.volumes.copies=1",
					"service db " + copied, "service db " + copied, "service db " + copied,
				}[rng.IntN(6)])
			}
			if s.store.View().VolumeSetOf("data").Change != nil {
				steps = append(steps, "set break data full disk")
			}
			run(steps[rng.IntN(len(steps))])
		}
		for _, n := range nodes {
			run("node " + n + " state=ready availability=active")
		}
		run("work")
		run("service db " + copied)
		for range 8 {
			run("set step")
			run("work")
			s.advance(time.Minute)
		}
		if task := s.task("db", 1); task.Status.State != swarm.TaskStateRunning {
			t.Fatalf("seed %d: db does not run\n%s%s", seed, s.sets(), s.tasks(""))
		}
		s.close()
	}
	if changes[state.ChangeMove] < 20 || changes[state.ChangeFailover] < 20 {
		t.Errorf("too few changes of holder: %v", changes)
	}
}

// checkSet returns what is wrong with the set of the volume data after a step, and counts its changes of holder.
func checkSet(before, v state.View, changes map[state.ChangeKind]int) string {
	old, set := before.VolumeSetOf("data"), v.VolumeSetOf("data")
	if old == nil {
		return ""
	}
	if set == nil {
		return "the set is gone"
	}
	lastPass := set.Change != nil && set.Change.Phase == state.PhaseFinishing
	for _, t := range v.Tasks() {
		if t.NodeID == "" || state.Terminal(t.Status.State) {
			continue
		}
		switch {
		case live(t) && (t.NodeID != set.Holder || !set.Open()):
			return "task " + t.ID + " may run on " + t.NodeID
		case lastPass && t.NodeID == set.Holder:
			return "task " + t.ID + " may write during the last pass"
		}
	}
	if !set.Arriving && v.Node(set.Holder).Volume("data") == nil {
		return "the holder has no volume"
	}
	if !slices.ContainsFunc(set.Keepers, func(id string) bool { return set.Copy(id).Snapshot != "" }) &&
		slices.ContainsFunc(old.Keepers, func(id string) bool { return old.Copy(id).Snapshot != "" }) {
		return "the last copy is given up"
	}
	if old.Holder == set.Holder {
		return ""
	}
	c := set.Last
	changes[c.Kind]++
	switch {
	case set.Epoch <= old.Epoch:
		return "the epoch has not risen"
	case c.Kind == state.ChangeFailover && (old.Obeyed.Wait == 0 || !slices.Contains(old.Obeyed.Keepers, c.To)) &&
		!c.ByHand:
		return "the old holder is not fenced"
	case c.Kind == state.ChangeFailover && !set.FormerOn(old.Holder).Fork:
		return "the old holder would delete its writes"
	case c.Err != "" && v.Node(set.Holder).Volume("data") == nil:
		return "a move was taken back to a node without the volume"
	}
	return ""
}
