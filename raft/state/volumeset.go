package state

import (
	"slices"
	"strings"
	"time"
)

// VolumeSet is the local volumes that belong together on one node: those of a task, and of the services that share one
// of them. It exists for volumes with copies, and while volumes move. Its holder has the volumes; its keepers have
// snapshots. sched/DESIGN.md describes its life. Nodes are named by their IDs.
type VolumeSet struct {
	ID string `json:"ID"`
	Header
	// Volumes are the names, sorted. Each is in one set only. A set without any only waits for Retired.
	Volumes []string `json:"Volumes,omitempty"`
	// Users are the services that mount the volumes, by name.
	Users []VolumeUser `json:"Users,omitempty"`
	// Policy is zero while no service asks for copies. The snapshots that exist then stay.
	Policy CopyPolicy `json:"Policy,omitzero"`
	// OutsideSecret is the ID of the secret that Policy.Outside names, or "" if there is none.
	OutsideSecret string `json:"OutsideSecret,omitempty"`

	Holder string `json:"Holder,omitempty"`
	// Epoch starts at 1, and rises with each change of Holder.
	Epoch uint64 `json:"Epoch"`
	// Recovered is set if the store was once put back to an earlier state, by a backup or a forced new cluster. Later
	// is then the highest epoch of which a node other than Holder has snapshots. See Behind.
	Recovered bool   `json:"Recovered,omitempty"`
	Later     uint64 `json:"Later,omitempty"`
	// Arriving is set from a change of Holder until the new one has reported. No task starts before.
	Arriving bool     `json:"Arriving,omitempty"`
	Keepers  []string `json:"Keepers,omitempty"`
	// Terms rises with each change of Keepers or of Policy.Failover, which are the terms of the holder's lease.
	Terms uint64 `json:"Terms,omitempty"`
	// Obeyed is what holds under all terms that the holder may be following. A failover relies only on this.
	Obeyed Lease `json:"Obeyed,omitzero"`
	// Change is the change of holder that is under way. Last is the one that ended last; it has failed if it has Err.
	Change *HolderChange `json:"Change,omitempty"`
	Last   *HolderChange `json:"Last,omitempty"`
	// Former are earlier holders that still have volumes with these names. No task uses those.
	Former []FormerHolder `json:"Former,omitempty"`
	// Retired are the nodes that have to delete their snapshots of the set. A node deletes none without being listed.
	Retired []string `json:"Retired,omitempty"`

	Status HolderStatus `json:"Status,omitzero"`
	// Copies has the newest snapshot of the holder, of each keeper, and Outside.
	Copies []VolumeCopy `json:"Copies,omitempty"`
	// Spared are the IDs of snapshots that a failover or restore has used. Retention keeps them.
	Spared []string `json:"Spared,omitempty"`
	Forks  []Fork   `json:"Forks,omitempty"`
	// Problem is what the leader cannot do for the set, as text that follows the names of its volumes.
	Problem string `json:"Problem,omitempty"`
	// Faults are what its nodes report besides, such as damaged snapshots. A node has at most one.
	Faults []NodeFault `json:"Faults,omitempty"`
}

// Outside stands for the directory or bucket of CopyPolicy.Outside where a node's ID is expected.
const Outside = "outside"

// VolumeUser is a service that mounts volumes of a set.
type VolumeUser struct {
	Service string `json:"Service"` // its name
	Slot    int    `json:"Slot"`
	// Image is that of its tasks. Keepers and the target of a move fetch it ahead of time.
	Image string `json:"Image,omitempty"`
	// Before is the value of its LabelVolumeBefore.
	Before string `json:"Before,omitempty"`
}

// Lease says when a holder stops serving: when neither the leader nor all keepers have answered for Wait. With a Wait
// of zero, it never does.
type Lease struct {
	Wait    time.Duration `json:"Wait,omitempty"`
	Keepers []string      `json:"Keepers,omitempty"`
}

// ChangeKind is why a set gets another holder.
type ChangeKind string

// The kinds of a HolderChange.
const (
	ChangeMove     ChangeKind = "move"     // from the holder's volumes, without loss
	ChangeFailover ChangeKind = "failover" // from a snapshot, because the holder is lost
)

// ChangePhase is a step of a HolderChange.
type ChangePhase string

// A move is copying, stopping and finishing. A failover is only restoring. The leader sets the phases, and the
// nodes report when the work of one is done (ChangeReport).
const (
	// PhaseCopying: the volumes are sent while the tasks run. It is done when little is left.
	PhaseCopying ChangePhase = "copying"
	// PhaseStopping: the leader stops the tasks, and waits until the holder has reported their end.
	PhaseStopping ChangePhase = "stopping"
	// PhaseFinishing: the last pass. It is done when the target has synced everything. From then on the target keeps
	// the volumes, also over a restart, until its assignments say that it is the holder or that the change is over.
	PhaseFinishing ChangePhase = "finishing"
	// PhaseRestoring: nobody renews the holder's lease. The target restores a snapshot, and waits until its own and the
	// leader's promises have run out. It is done like PhaseFinishing.
	PhaseRestoring ChangePhase = "restoring"
)

// HolderChange is one attempt to give a set another holder. From and To are the same node if that has lost the volumes,
// and restores them.
type HolderChange struct {
	ID    string      `json:"ID"`
	Kind  ChangeKind  `json:"Kind"`
	From  string      `json:"From"`
	To    string      `json:"To"`
	Phase ChangePhase `json:"Phase"`
	// Done is set when the work of Phase is done.
	Done bool `json:"Done,omitempty"`
	// ByHand is set if a user has asked for it.
	ByHand bool `json:"ByHand,omitempty"`
	// Final is set if Snapshot is the old holder's final one, so that no write is lost.
	Final bool `json:"Final,omitempty"`
	// Started is when it began, and Since when its phase began or, in VolumeSet.Last, when it ended.
	Started time.Time `json:"Started"`
	Since   time.Time `json:"Since"`
	// Source is where a failover reads its snapshot: a node, usually To, or Outside.
	Source string `json:"Source,omitempty"`
	// Snapshot is the ID of the one to restore, or "" for the newest that is whole and was not taken before NotBefore.
	// When the restore is done it is the one that was used, and Taken is its time.
	Snapshot  string    `json:"Snapshot,omitempty"`
	NotBefore time.Time `json:"NotBefore,omitzero"`
	Taken     time.Time `json:"Taken,omitzero"`
	// Epoch is the highest that the target has seen in Source. A swarm from a backup may be behind it.
	Epoch uint64 `json:"Epoch,omitempty"`
	// Bytes have been sent or restored, of about Total (0: unknown).
	Bytes int64  `json:"Bytes,omitempty"`
	Total int64  `json:"Total,omitempty"`
	Err   string `json:"Err,omitempty"`
}

// FormerHolder is a node that has to give up its volumes of a set.
type FormerHolder struct {
	Node    string   `json:"Node"`
	Volumes []string `json:"Volumes"`
	// Fork is set if its volumes may have data that the holder lacks: it keeps them under other names. Otherwise they
	// were moved, and it removes them, but not while the set is Arriving.
	Fork bool `json:"Fork,omitempty"`
	// Err is why it has not done so yet.
	Err string `json:"Err,omitempty"`
}

// Fork is a volume with what a former holder had when it was replaced.
type Fork struct {
	Node   string    `json:"Node"`
	Volume string    `json:"Volume"`
	Time   time.Time `json:"Time"`
}

// NodeFault is what is wrong with a node's part in a set.
type NodeFault struct {
	Node string `json:"Node"`
	Err  string `json:"Err"`
}

// HolderStatus is what the holder reports about a set.
type HolderStatus struct {
	// Size is the bytes in the volumes at the last snapshot. Pause is how long that paused the writers.
	Size  int64         `json:"Size,omitempty"`
	Pause time.Duration `json:"Pause,omitempty"`
	// Err is why the last snapshot was not taken. OverBudget is set if it was given up because of CopyPolicy.Pause.
	Err        string `json:"Err,omitempty"`
	OverBudget bool   `json:"OverBudget,omitempty"`
	// Fenced is set while the holder has no lease, and keeps the tasks from serving.
	Fenced bool `json:"Fenced,omitempty"`
	// Stopping is set from the beginning of the holder's orderly stop until it runs again. An automatic failover then
	// uses only Final.
	Stopping bool `json:"Stopping,omitempty"`
	// Final is the ID of a snapshot that has all writes: no task that writes has run since it was begun.
	Final string `json:"Final,omitempty"`
}

// VolumeCopy is the newest snapshot in one place.
type VolumeCopy struct {
	Node     string    `json:"Node"` // or Outside
	Snapshot string    `json:"Snapshot,omitempty"`
	Taken    time.Time `json:"Taken,omitzero"`
	// Sent is the number of bytes that were sent for it.
	Sent int64 `json:"Sent,omitempty"`
	// Err is why a newer one has not arrived.
	Err string `json:"Err,omitempty"`
}

// Kind implements Object.
func (s *VolumeSet) Kind() Kind { return KindVolumeSet }

// Key implements Object.
func (s *VolumeSet) Key() string { return s.ID }

// CloneObject implements Object.
func (s *VolumeSet) CloneObject() Object { return s.Clone() }

// Clone returns a copy that shares nothing with s.
func (s *VolumeSet) Clone() *VolumeSet { return deepClone(s) }

// Name names the set in a sentence about one volume: "data", or "data (with logs, wal)".
func (s *VolumeSet) Name() string {
	if len(s.Volumes) < 2 {
		return strings.Join(s.Volumes, "")
	}
	return s.Volumes[0] + " (with " + strings.Join(s.Volumes[1:], ", ") + ")"
}

// Nodes returns the nodes that have the set in their assignments, sorted.
func (s *VolumeSet) Nodes() []string {
	ids := slices.Concat([]string{s.Holder}, s.Keepers, s.Retired)
	if c := s.Change; c != nil {
		ids = append(ids, c.To, c.Source)
	}
	for _, f := range s.Former {
		ids = append(ids, f.Node)
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return id == "" || id == Outside })
}

// Copy returns the newest snapshot on a node or Outside. It has only Node if there is none.
func (s *VolumeSet) Copy(node string) VolumeCopy {
	if i := slices.IndexFunc(s.Copies, func(c VolumeCopy) bool { return c.Node == node }); i >= 0 {
		return s.Copies[i]
	}
	return VolumeCopy{Node: node}
}

// HasFinal reports whether a node, or Outside, has all writes.
func (s *VolumeSet) HasFinal(node string) bool {
	return s.Status.Final != "" && s.Copy(node).Snapshot == s.Status.Final
}

// FormerOn returns the entry of a former holder, or nil.
func (s *VolumeSet) FormerOn(node string) *FormerHolder {
	if i := slices.IndexFunc(s.Former, func(f FormerHolder) bool { return f.Node == node }); i >= 0 {
		return &s.Former[i]
	}
	return nil
}

// Open reports whether tasks may use the volumes on the holder.
func (s *VolumeSet) Open() bool {
	return !s.Arriving && !s.Behind() && (s.Change == nil || s.Change.Phase == PhaseCopying)
}

// Behind reports whether the set has had a holder that the store has forgotten. What Holder has may then be stale.
func (s *VolumeSet) Behind() bool { return s.Later > s.Epoch }

// AfterRecovery returns a copy of the set for a store that was put back to an earlier state. Its orders to delete
// something are taken back, because they may concern newer data by now, and the holder may follow any terms.
func (s *VolumeSet) AfterRecovery() *VolumeSet {
	s = s.Clone()
	s.Recovered, s.Obeyed.Keepers = true, nil
	for i := range s.Former {
		s.Former[i].Fork = true
	}
	if len(s.Volumes) > 0 {
		s.Keepers, s.Retired = append(s.Keepers, s.Retired...), nil
		s.Terms++
	}
	return s
}

// Renewable reports whether the leader or a keeper may renew the lease of a node that asks as the holder at an epoch.
func (s *VolumeSet) Renewable(node string, epoch uint64) bool {
	return s.Holder == node && s.Epoch == epoch && (s.Change == nil || s.Change.Kind != ChangeFailover)
}

// Places returns where the set should have copies: its keepers, and Outside.
func (s *VolumeSet) Places() []string {
	if s.Policy.Outside != "" || s.Copy(Outside).Snapshot != "" {
		return append(slices.Clone(s.Keepers), Outside)
	}
	return s.Keepers
}

// CopiesText lists the copies with their ages, and a change that is under way. name returns the name of a node.
func (s *VolumeSet) CopiesText(name func(id string) string, now time.Time) string {
	var list []string
	for _, id := range s.Places() {
		c, text := s.Copy(id), "none yet"
		if c.Snapshot != "" {
			text = max(now.Sub(c.Taken), 0).Round(time.Second).String() + " old"
		}
		if c.Err != "" {
			text += ", failing"
		}
		list = append(list, name(id)+" ("+text+")")
	}
	if c := s.Change; c != nil {
		list = append(list, c.Name()+" to "+name(c.To)+" ("+string(c.Phase)+")")
	}
	return strings.Join(list, ", ")
}

// Name names a change like the command that has begun it.
func (c *HolderChange) Name() string {
	if c.Kind == ChangeFailover && c.ByHand {
		return "restore"
	}
	return string(c.Kind)
}

// FailoverText says how old the copy was, if the set's last change was a failover, and is "" otherwise.
func (s *VolumeSet) FailoverText() string {
	c := s.Last
	if c == nil || c.Kind != ChangeFailover || c.Err != "" {
		return ""
	}
	if c.Final {
		return "continues from a copy that has all writes"
	}
	return "continues from a copy that was " + max(c.Started.Sub(c.Taken), 0).Round(time.Second).String() + " old"
}

// VolumeSet finds a set by ID.
func (v View) VolumeSet(id string) *VolumeSet { return get[*VolumeSet](v, KindVolumeSet, id) }

// VolumeSetOf finds the set that has a volume.
func (v View) VolumeSetOf(volume string) *VolumeSet {
	return get[*VolumeSet](v, KindVolumeSet, v.owner(volumeKey(volume)))
}

// VolumeSets lists all sets.
func (v View) VolumeSets() []*VolumeSet { return list[*VolumeSet](v, KindVolumeSet, "") }

func volumeSetClaims(s *VolumeSet) (keys []uniqueKey) {
	for _, name := range s.Volumes {
		keys = append(keys, volumeKey(name))
	}
	return keys
}

// volumeKey is not a nameKey, because the case matters in the names of volumes.
func volumeKey(name string) uniqueKey {
	return uniqueKey{class: className, scope: string(KindVolumeSet), name: name}
}

// VolumeSetReport is what a node tells the leader about a set. It may be repeated. The leader ignores a report of
// another epoch, and the parts that are not this node's to report.
type VolumeSetReport struct {
	Set   string `json:"Set"`
	Epoch uint64 `json:"Epoch"`
	// Later is the epoch of the node's newest snapshot, if the set is Recovered and that is above Epoch.
	Later uint64 `json:"Later,omitempty"`
	// Status is sent by the holder, with the Terms that it obeys from now on, also after a restart. A new holder sends
	// it as soon as tasks can use the volumes, and never before.
	Status *HolderStatus `json:"Status,omitempty"`
	Terms  uint64        `json:"Terms,omitempty"`
	// Copies are those that the holder has made or tried to make; from a keeper, its own. One without a Snapshot only
	// sets Err.
	Copies []VolumeCopy `json:"Copies,omitempty"`
	// Change is sent by the holder or the target. Only the target can say that the last phase is done.
	Change *ChangeReport `json:"Change,omitempty"`
	// GaveUp is sent by a former holder that no longer has the volumes, with the names of its Forks. FormerErr is why
	// it still has them.
	GaveUp    bool     `json:"GaveUp,omitempty"`
	Forks     []string `json:"Forks,omitempty"`
	FormerErr string   `json:"FormerErr,omitempty"`
	// Deleted is sent by a retired node that no longer has snapshots.
	Deleted bool `json:"Deleted,omitempty"`
	// Fault is the node's entry in VolumeSet.Faults, or "" for none.
	Fault string `json:"Fault,omitempty"`
}

// ChangeReport is the progress of a HolderChange in a phase; see there for the fields. An Err ends the change.
type ChangeReport struct {
	ID       string      `json:"ID"`
	Phase    ChangePhase `json:"Phase"`
	Done     bool        `json:"Done,omitempty"`
	Snapshot string      `json:"Snapshot,omitempty"`
	Taken    time.Time   `json:"Taken,omitzero"`
	Epoch    uint64      `json:"Epoch,omitempty"`
	Bytes    int64       `json:"Bytes,omitempty"`
	Total    int64       `json:"Total,omitempty"`
	Err      string      `json:"Err,omitempty"`
}

// Limits of what a node can put into a VolumeSet.
const (
	maxReportText = 512
	maxEpoch      = 1 << 48
	maxForks      = 64
)

// WithReport returns a copy of the set with what a node may report of it.
func (s *VolumeSet) WithReport(node string, r VolumeSetReport, now time.Time) *VolumeSet {
	s = s.Clone()
	if r.Epoch != s.Epoch {
		return s
	}
	if later := min(r.Later, maxEpoch); s.Recovered && node == s.Holder {
		s.Epoch = max(s.Epoch, later) // it has taken part in what the store has forgotten
	} else if s.Recovered && slices.Contains(s.Keepers, node) {
		s.Later = max(s.Later, later)
	}
	if r.Status != nil && node == s.Holder {
		s.Status, s.Arriving = *r.Status, false
		s.Status.Err, s.Status.Final = Clip(s.Status.Err, maxReportText), Clip(s.Status.Final, maxReportText)
		if r.Terms == s.Terms {
			s.Obeyed = Lease{Wait: s.Policy.Failover, Keepers: slices.Clone(s.Keepers)}
		}
	}
	for _, c := range r.Copies {
		keeps := slices.Contains(s.Keepers, c.Node)
		if node == s.Holder && (keeps || c.Node == node || c.Node == Outside) || node == c.Node && keeps {
			s.noteCopy(c, node == s.Holder)
		}
	}
	if r.Change != nil && s.Change != nil {
		s.Change.note(node, *r.Change)
	}
	if f := s.FormerOn(node); f != nil && r.GaveUp {
		for _, name := range r.Forks[:min(len(r.Forks), len(f.Volumes))] {
			s.Forks = append(s.Forks[max(0, len(s.Forks)+1-maxForks):], Fork{node, Clip(name, maxReportText), now})
		}
		s.Former = slices.DeleteFunc(s.Former, func(f FormerHolder) bool { return f.Node == node })
	} else if f != nil {
		f.Err = Clip(r.FormerErr, maxReportText)
	}
	if r.Deleted {
		s.Retired = slices.DeleteFunc(s.Retired, func(id string) bool { return id == node })
	}
	s.noteFault(NodeFault{node, Clip(r.Fault, maxReportText)})
	return s
}

// noteFault replaces a node's fault, and forgets those of nodes that have left the set.
func (s *VolumeSet) noteFault(f NodeFault) {
	if i := slices.IndexFunc(s.Faults, func(o NodeFault) bool { return o.Node == f.Node }); i >= 0 {
		s.Faults[i] = f
	} else {
		s.Faults = append(s.Faults, f)
	}
	nodes := s.Nodes()
	s.Faults = slices.DeleteFunc(s.Faults,
		func(f NodeFault) bool { return f.Err == "" || !slices.Contains(nodes, f.Node) })
	if len(s.Faults) == 0 {
		s.Faults = nil
	}
}

// noteCopy records a copy. A keeper's report may have been overtaken by the holder's, so it only adds newer snapshots.
func (s *VolumeSet) noteCopy(c VolumeCopy, byHolder bool) {
	next := s.Copy(c.Node)
	if c.Snapshot != "" && (byHolder || c.Taken.After(next.Taken)) {
		next.Snapshot, next.Taken, next.Sent = Clip(c.Snapshot, maxReportText), c.Taken.UTC(), c.Sent
	}
	if byHolder {
		next.Err = Clip(c.Err, maxReportText)
	}
	if i := slices.IndexFunc(s.Copies, func(o VolumeCopy) bool { return o.Node == c.Node }); i >= 0 {
		s.Copies[i] = next
	} else {
		s.Copies = append(s.Copies, next)
	}
}

// note records the progress of a change. The holder has no say in its own failover.
func (c *HolderChange) note(node string, r ChangeReport) {
	if r.ID != c.ID || c.Err != "" || node != c.To && (node != c.From || c.Kind != ChangeMove) {
		return
	}
	c.Err = Clip(r.Err, maxReportText)
	if r.Phase != c.Phase || c.Done {
		return
	}
	if r.Bytes > 0 || r.Total > 0 {
		c.Bytes, c.Total = r.Bytes, r.Total
	}
	switch c.Phase {
	case PhaseCopying:
		c.Done = r.Done
	case PhaseFinishing:
		c.Done = r.Done && node == c.To
	case PhaseRestoring:
		if c.Done = r.Done; c.Done {
			c.Snapshot, c.Taken, c.Epoch = Clip(r.Snapshot, maxReportText), r.Taken.UTC(), min(r.Epoch, maxEpoch)
		}
	}
}
