package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/sched/volumeset"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func (r request) inspectVolumeSet() (any, error) {
	if s, err := findVolumeSet(r.view, r.object); s != nil || err != nil {
		return s, err
	}
	return nil, apierr.NotFound("volume %s has no copies, and is not moving", r.object)
}

// findVolumeSet returns a copy of the set that VOLUME or VOLUME@NODE stands for, or nil.
func findVolumeSet(v state.View, ref string) (*state.VolumeSet, error) {
	s, err := v.FindVolumeSet(ref)
	if err != nil {
		return nil, apierr.Conflict("%w", err)
	}
	return s.Clone(), nil
}

func (r request) moveVolume() (any, error) {
	if r.FormValue("to") == "" {
		return nil, apierr.Invalid("name the node to which volume %s should move", r.object)
	}
	return r.changeHolder(r.FormValue("to"), func(p *volumeset.Planner, to *state.Node) (state.Op, error) {
		return p.Move(r.object, to)
	})
}

func (r request) failOver() (any, error) {
	var f api.Failover
	if err := httputils.ReadJSON(r.Request, &f); err != nil {
		return nil, err
	}
	return r.changeHolder(f.Node, func(p *volumeset.Planner, to *state.Node) (state.Op, error) {
		begin := p.FailOver
		if f.Force {
			begin = p.ForceFailOver
		}
		op, err := begin(r.object, to, reason.Clip(f.Snapshot, 128), f.OffSite)
		if err != nil {
			return op, err
		}
		return op, replayUntil(op, f.Until)
	})
}

// replayUntil makes the failover or restore in op replay its snapshot's write-ahead log (WAL) up to until. It does
// nothing if until is zero.
func replayUntil(op state.Op, until time.Time) error {
	change := op.Object.(*state.VolumeSet).Change
	switch {
	case until.IsZero():
		return nil
	case change.Snapshot == "":
		return errors.New("a restore to a point in time needs the ID of its snapshot")
	}
	change.Until = until.UTC()
	return nil
}

func (r request) takeSnapshot() (any, error) {
	r.awaitFirstSet()

	return r.changeHolder("", func(p *volumeset.Planner, _ *state.Node) (state.Op, error) {
		return p.Snapshot(r.object)
	})
}

// firstSetTime is how long a request for a snapshot waits for a volume's set. A node that cannot be asked tells of a
// task's first write only in its next report, which may be 20 seconds away.
const firstSetTime = 30 * time.Second

// awaitFirstSet waits for the set of a volume that is about to get one, as just after a task's first write.
func (r request) awaitFirstSet() {
	hasSet := func(v state.View) bool {
		s, err := v.FindVolumeSet(r.object)
		return s != nil || err != nil // there are several
	}
	if hasSet(r.view) {
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), firstSetTime)
	defer cancel()

	name, _ := state.SplitVolumeRef(r.object)
	needsSet := func(n *state.Node) bool { return n.Answers() && mayBeWritten(ctx, r.cluster, n, name) }
	if !slices.ContainsFunc(sched.VolumePlanner(r.view, r.Now()).FutureHolders(r.object), needsSet) {
		return
	}

	for !hasSet(r.cluster.Store().View()) {
		if ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			return
		}
	}
}

// mayBeWritten reports false if a node confirms that one of its volumes still has only its starting files. If it finds
// a change instead, it reports that to the leader at once.
func mayBeWritten(ctx context.Context, c Cluster, n *state.Node, name string) bool {
	if !n.Volume(name).Unchanged {
		return true
	}

	answer, err := c.Volumes(ctx, n.ID, state.VolumeRequest{Do: state.VolumesCompare, Name: name})
	return err != nil || len(answer.Volumes) > 0
}

func (r request) removeSnapshot() (any, error) { return r.withSnapshot((*volumeset.Planner).Drop) }

func (r request) restoreInPlace() (any, error) {
	var until time.Time
	if text := r.FormValue("until"); text != "" && until.UnmarshalText([]byte(text)) != nil {
		return nil, apierr.Invalid("until %.40q is not a time", text)
	}
	return r.withSnapshot(func(p *volumeset.Planner, volume, id string) (state.Op, error) {
		op, err := p.Restore(volume, id)
		if err != nil {
			return op, err
		}
		return op, replayUntil(op, until)
	})
}

func (r request) withSnapshot(f func(p *volumeset.Planner, volume, id string) (state.Op, error)) (any, error) {
	id := r.FormValue("id")
	if !snapshot.ValidID(id) {
		return nil, apierr.Invalid("%.20q is not the ID of a snapshot", id)
	}
	return r.changeHolder("", func(p *volumeset.Planner, _ *state.Node) (state.Op, error) {
		return f(p, r.object, id)
	})
}

// changeHolder commits the op that begin plans for a volume set, the volumes that are snapshotted and moved together,
// and returns the set. begin receives the named node, or nil if node is empty.
func (r request) changeHolder(node string, begin func(*volumeset.Planner, *state.Node) (state.Op, error)) (any, error) {
	var op state.Op
	err := r.transaction(func(_ Cluster, v state.View) (_ []state.Op, err error) {
		var to *state.Node
		if node != "" {
			if to, err = FindWorkingNode(v, node); err != nil {
				return nil, err
			}
		}
		planner := sched.VolumePlanner(v, r.Now())
		if op, err = begin(planner, to); errors.Is(err, state.ErrNotFound) {
			return nil, apierr.NotFound("%w", err)
		} else if err != nil {
			return nil, apierr.Conflict("%w", err)
		}
		return planner.TakeOver(op), nil
	})
	return op.Object, err
}

func (r request) cancelMove() (any, error) {
	return nil, r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		s, err := findVolumeSet(v, r.object)
		if err != nil {
			return nil, err
		}
		if s == nil || s.Change == nil {
			return nil, apierr.Conflict("volume %s is not moving", r.object)
		}
		if s.Change.Kind == state.ChangeRestore && s.Change.Phase == state.PhaseFinishing {
			return nil, apierr.Conflict("the files of volume %s are being replaced: wait for that, and then "+
				"restore the snapshot that was taken before", r.object)
		}
		cancelled := reason.Public("it was cancelled")
		s.Change.Err = cmp.Or(s.Change.Err, cancelled.String())
		s.SetReasons(cancelled)
		return []state.Op{updateOp(s)}, nil
	})
}

func (r request) spareSnapshot() (any, error) {
	id := r.FormValue("id")
	if !snapshot.ValidID(id) {
		return nil, apierr.Invalid("%.20q is not the ID of a snapshot", id)
	}
	return nil, r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		s, err := findVolumeSet(v, r.object)
		if err != nil {
			return nil, err
		}
		if s == nil {
			return nil, apierr.NotFound("volume %s has no copies", r.object)
		}
		volumeset.Spare(s, id)
		return []state.Op{updateOp(s)}, nil
	})
}

// finalTime is how long the removal of a volume waits for its final snapshot.
const finalTime = 30 * time.Second

// afterFinalSnapshot returns a view in which the final snapshot of a volume whose services were just removed has been
// sent, or has failed. Until then the volume is being read, and the off-site store lacks its last writes.
func (r request) afterFinalSnapshot(name string) state.View {
	ctx, cancel := context.WithTimeout(r.Context(), finalTime)
	defer cancel()
	for v := r.view; ; v = r.cluster.Store().View() {
		if !awaitsFinalSnapshot(v, name) || ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			return v
		}
	}
}

// awaitsFinalSnapshot reports whether no service uses a volume, and its holder is still to take or send the final
// snapshot.
func awaitsFinalSnapshot(v state.View, volume string) bool {
	return slices.ContainsFunc(append(v.InPlaceSets(volume), v.VolumeSetOf(volume)),
		func(s *state.VolumeSet) bool { return lacksFinalSnapshot(v, s) })
}

func lacksFinalSnapshot(v state.View, s *state.VolumeSet) bool {
	if s == nil || len(s.Users) > 0 || !s.Policy.Active() {
		return false
	}
	if s.Status.Err != "" || !v.Node(s.Holder).Answers() {
		return false
	}
	due := func(place string) bool { return !s.HasFinal(place) && s.Copy(place).Err == "" }
	return due(s.Holder) || slices.ContainsFunc(s.Places(), due)
}

// giveUpVolume forgets a volume that no node has any more, with its snapshots.
func (r request) giveUpVolume(name string, force bool) error {
	if !force {
		return apierr.Conflict("no node has volume %s, but it may have snapshots: `meshswarm volume restore %[1]s` "+
			"brings it back, and --force deletes them", name)
	}
	_, err := r.changeLostVolumes(name, func(*state.LostVolume) bool { return false })
	return cmp.Or(err, r.leaveSets("", name))
}

// deletesSnapshots reports whether removing a volume from a node would empty its volume set, and so delete the
// snapshots that nodes have of it.
func (r request) deletesSnapshots(node, name string) bool {
	s := cmp.Or(r.view.VolumeSetOn(node, name), r.view.VolumeSetOf(name))
	if s != nil && s.HasSpareSnapshots() {
		return false
	}
	if s == nil || !slices.ContainsFunc(s.Copies,
		func(c state.VolumeCopy) bool { return c.Snapshot != "" && c.Node != state.OffSite }) {
		return false
	}
	return slices.ContainsFunc(sched.VolumePlanner(r.view, r.Now()).Removed(name, node), func(op state.Op) bool {
		left, ok := op.Object.(*state.VolumeSet)
		return ok && left.ID == s.ID && len(left.Volumes) == 0
	})
}

// leaveSets updates the volume sets after a volume was removed from a node. An empty node means that the volume was
// given up.
func (r request) leaveSets(node, name string) error {
	return r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		return sched.VolumePlanner(v, r.Now()).Removed(name, node), nil
	})
}

// adoptVolume lets a volume that a user has created, or named again, take the place of one that its set has lost.
func (r request) adoptVolume(n *state.Node, name string) error {
	return r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		planner := sched.VolumePlanner(v, r.Now())
		if v.VolumeSetOf(name) == nil {
			return planner.AdoptInPlace(name, n), nil
		}
		return planner.Adopt(name, n), nil
	})
}

// withSets fills in Set for each volume that is on its set's holder. With missing, it also adds the volumes that exist
// only as snapshots. A path of a machine is no volume, and is never listed.
func withSets(v state.View, list []api.SwarmVolume, missing bool) []api.SwarmVolume {
	for _, s := range v.VolumeSets() {
		for _, name := range s.Volumes {
			i := slices.IndexFunc(list,
				func(x api.SwarmVolume) bool { return x.Name == name && x.NodeID == s.Holder })
			if i >= 0 {
				list[i].Set = s
			} else if missing && len(s.Paths) == 0 {
				x := api.SwarmVolume{NodeID: s.Holder, Node: "none", Away: true, Set: s}
				if s.InPlace {
					x.Node = s.HolderName
				}
				x.Volume = volume.Volume{Name: name, Driver: "local", Scope: "local"}
				list = append(list, x)
			}
		}
	}
	return list
}

// copyNotes returns warnings about what a service's volume copies and failover do not protect.
func copyNotes(v state.View, s *state.Service) (notes []string) {
	policy, _ := state.ParseCopyPolicy(s.Spec.Labels)
	if !policy.Active() {
		if s.Spec.Labels[state.LabelVolumeFailover] != "" {
			notes = append(notes, fmt.Sprintf("service %s: with %s=0 it has no copies, and so no failover",
				s.Spec.Name, state.LabelVolumeCopies))
		}
		return notes
	}
	c := s.Spec.TaskTemplate.ContainerSpec
	for _, m := range c.Mounts {
		what := ""
		switch {
		case m.Type == mount.TypeBind:
			what = "the bind mount"
		case m.Type == mount.TypeVolume && m.Source == "":
			if state.KeepsUnnamed(s.Spec.Labels) {
				continue
			}
			what = "the volume without a name"
		case m.Type == mount.TypeCluster,
			m.Type == mount.TypeVolume && !slices.Contains(state.LocalVolumes(c), m.Source):
			what = "the volume " + m.Source
		default:
			continue
		}
		notes = append(notes, fmt.Sprintf("service %s: %s at %s is not copied or moved: only named volumes on a "+
			"node's own disk are", s.Spec.Name, what, m.Target))
	}
	nodes := v.Nodes()
	if len(nodes) <= policy.Copies {
		notes = append(notes, fmt.Sprintf("service %s: its copies need %d nodes, and the swarm has %d",
			s.Spec.Name, policy.Copies+1, len(nodes)))
	}
	managers := slices.DeleteFunc(nodes, func(n *state.Node) bool { return n.Role != swarm.NodeRoleManager })
	if policy.Failover > 0 && len(managers) < 3 {
		notes = append(notes, fmt.Sprintf("service %s: with fewer than three managers there is no failover when a "+
			"manager is lost, even if it holds the volumes: promote nodes, or keep the service on workers",
			s.Spec.Name))
	}
	if r := s.Spec.TaskTemplate.RestartPolicy; policy.Failover > 0 && r != nil &&
		r.Condition == swarm.RestartPolicyConditionNone {
		notes = append(notes, fmt.Sprintf("service %s: with the restart condition none, a failover restores its "+
			"volumes, but starts no task", s.Spec.Name))
	}
	return notes
}

// failoverNote returns, for a task that was lost with its node, how old the copy was from which its service continues.
func failoverNote(v state.View, sets []*state.VolumeSet, t *state.Task) string {
	for _, s := range sets {
		if s.FailoverText() != "" && wasLostIn(s.Last, t) && volumeset.Mounts(v, t, s) {
			return s.Last.Name() + ": " + s.FailoverText()
		}
	}
	return ""
}

// wasLostIn reports whether a task ran on the former holder between the copy of a failover and the failover itself.
func wasLostIn(failover *state.HolderChange, t *state.Task) bool {
	if failover.From != t.NodeID || t.RunningAt.IsZero() {
		return false
	}
	endedBeforeCopy := state.Terminal(t.Status.State) && t.Status.Timestamp.Before(failover.Taken)
	return !endedBeforeCopy && !t.CreatedAt.After(failover.Started)
}
