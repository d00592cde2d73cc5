package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// VolumeSet is a group of local volumes that must stay together on one node: the volumes of a task, and of the services
// that share one of them. It exists for volumes with copies, and while volumes move. Its holder is the node with the
// volumes, and its keepers are the nodes with snapshots of them. sched/DESIGN.md describes its life. Nodes are named by
// their IDs.
type VolumeSet struct {
	ID string `json:"ID"`
	Header
	// Volumes are the names, sorted. Each is in one set only. A set without volumes remains only until the Retired
	// nodes have deleted their snapshots.
	Volumes []string `json:"Volumes,omitempty"`
	// Users are the services that mount the volumes, by name.
	Users []VolumeUser `json:"Users,omitempty"`
	// Passive are the Volumes that no task has changed, or that no service mounts for writing. They do not keep a
	// database's WAL from being sent. A restore leaves a passive path that has files as it is.
	Passive []string `json:"Passive,omitempty"`
	// Migrating are the services whose pre_start hooks may be changing the volumes. Migration is the last to end.
	Migrating []string  `json:"Migrating,omitempty"`
	Migration Migration `json:"Migration,omitzero"`
	// Unnamed is set if the volumes are kept volumes that move with the slot of the only user. Such a set has no
	// policy unless it is BackupOnly, and no named volume joins it. Other sets may have kept volumes, too (KeptOf).
	Unnamed bool `json:"Unnamed,omitempty"`
	// Caches is set for an Unnamed set whose volumes are all a DataCache. See HasOnlyCaches.
	Caches bool `json:"Caches,omitempty"`
	// InPlace is set if the set only backs up what Holder has: its own volume of a name that other nodes may use too,
	// or paths of its machine. Such a set is BackupOnly, never moves, and has no say in where tasks run. Its Volumes
	// are unique only on Holder, so VolumeSetOn finds it, and VolumeSetOf does not.
	InPlace bool `json:"InPlace,omitempty"`
	// Paths has the path of the machine for each of the Volumes that stands for one, in a set that is InPlace.
	Paths map[string]string `json:"Paths,omitempty"`
	// HolderName is the name of the Holder of a set that is InPlace. It outlasts the node's removal.
	HolderName string `json:"HolderName,omitempty"`
	// Policy is zero while no service asks for copies. The snapshots that exist then stay.
	Policy CopyPolicy `json:"Policy,omitzero"`
	// PolicyLevel is only in stored sets, where it chose the defaults of their policies.
	PolicyLevel int `json:"PolicyLevel,omitempty"`
	// OffSiteSecret is the ID of the secret that Policy.OffSite names, Backups.StoreID, or "" if there is none.
	OffSiteSecret string `json:"OutsideSecret,omitempty"`
	// OffSiteEnded is when the services stopped asking for an off-site store that had copies. It is cleared when they
	// ask for a store again.
	OffSiteEnded time.Time `json:"OutsideEnded,omitzero"`
	// BackupOnly is set if the snapshots are, or last were, taken only for the swarm's backup.
	BackupOnly bool `json:"BackupOnly,omitempty"`
	// OwnKey is set if the off-site snapshots have a key that no other set has.
	OwnKey bool `json:"OwnKey,omitempty"`
	// StoreLosses rises whenever the off-site store is found to have lost something. See ConfirmedCopy.
	StoreLosses uint64 `json:"StoreLosses,omitempty"`
	// RehearsalFailed is set if the last rehearsal could not restore the set.
	RehearsalFailed bool `json:"RehearsalFailed,omitempty"`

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
	// Obeyed is the lease that holds under all terms that the holder may still be following. A failover relies only on
	// this.
	Obeyed Lease `json:"Obeyed,omitzero"`
	// Change is the change of holder that is under way. Last is the one that ended last; it has failed if it has Err.
	Change *HolderChange `json:"Change,omitempty"`
	Last   *HolderChange `json:"Last,omitempty"`
	// Former are earlier holders that still have volumes with these names. No task uses those.
	Former []FormerHolder `json:"Former,omitempty"`
	// Retired are the nodes that have to delete their snapshots of the set. A node deletes none without being listed.
	Retired []string `json:"Retired,omitempty"`

	Status HolderStatus `json:"Status,omitzero"`
	// Copies has the newest snapshot of the holder, of each keeper, and OffSite.
	Copies []VolumeCopy `json:"Copies,omitempty"`
	// Contacts are what the keepers know about the holder while that is down.
	Contacts []KeeperContact `json:"Contacts,omitempty"`
	// Spared are the IDs of snapshots that a failover or restore has used. Retention keeps them.
	Spared []string `json:"Spared,omitempty"`
	// Dropped are the IDs of snapshots that a user has removed. Each place deletes them, unless one is its newest.
	Dropped []string `json:"Dropped,omitempty"`
	// Requests are the snapshots that the holder has to take out of turn, and for a while those that it has taken.
	Requests []SnapshotRequest `json:"Requests,omitempty"`
	// Seen records the services' images and hooks, so that a snapshot is requested only when they change. Package
	// sched/volumeset defines the keys.
	Seen  map[string]string `json:"Seen,omitempty"`
	Forks []Fork            `json:"Forks,omitempty"`
	// Problem is what the leader cannot do for the set, as text that follows the names of its volumes.
	Problem string `json:"Problem,omitempty"`
	// Faults are what its nodes report besides, such as damaged snapshots. A node has at most one.
	Faults []NodeFault `json:"Faults,omitempty"`
	// Reasons has the private parts of Problem, Status.NoWAL and every Err in the set. SetReasons maintains it.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// OffSite stands for the off-site store (CopyPolicy.OffSite) where a node's ID is expected.
const OffSite = "outside"

// VolumeUser is a service that mounts volumes of a set.
type VolumeUser struct {
	Service string `json:"Service"` // its name
	Slot    int    `json:"Slot"`
	// Image is that of its tasks. Keepers and the target of a move fetch it ahead of time.
	Image string `json:"Image,omitempty"`
	// Before is the value of its LabelVolumeBefore.
	Before string `json:"Before,omitempty"`
}

// Migration says whose pre_start hooks have succeeded, and when the leader saw that.
type Migration struct {
	Service string    `json:"Service"` // its name
	Ended   time.Time `json:"Ended"`
}

// SnapshotRequest asks the holder for a snapshot that retention keeps for longer.
type SnapshotRequest struct {
	SnapshotAnswer
	// Service is the name of the service whose change waits for the snapshot. Without one, a user has asked for it.
	Service string `json:"Service,omitempty"`
	// AfterHooks is set, without a Service, if the snapshot follows a Migration.
	AfterHooks bool `json:"AfterHooks,omitempty"`
	// Reason is stored in the snapshot, for users.
	Reason string    `json:"Reason"`
	Since  time.Time `json:"Since"`
}

// MaxSnapshotRequests limits VolumeSet.Requests.
const MaxSnapshotRequests = 32

// SnapshotAnswer is the outcome of a SnapshotRequest: a snapshot with its time, or an error.
type SnapshotAnswer struct {
	ID       string    `json:"ID"` // of the request
	Snapshot string    `json:"Snapshot,omitempty"`
	Taken    time.Time `json:"Taken,omitzero"`
	Err      string    `json:"Err,omitempty"`
}

// Pending reports whether there is no outcome yet.
func (a SnapshotAnswer) Pending() bool { return a.Snapshot == "" && a.Err == "" }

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
	ChangeRestore  ChangeKind = "restore"  // back to a snapshot, on the same holder, which first saves its volumes
)

// ChangePhase is a step of a HolderChange.
type ChangePhase string

// A move has the phases copying, stopping and finishing. So does a restore in place, which fetches its snapshot in the
// first phase and replaces the volumes in the last. A failover has only the phase restoring. The leader sets the
// phases, and the nodes report when the work of one is done (ChangeReport).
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
	// Lost is when the holder of an automatic failover was last heard from. For a holder that was lost with its whole
	// swarm, it is when that was restored.
	Lost time.Time `json:"Lost,omitzero"`
	// LeaseEnds is set while the target has restored the snapshot, and waits for the holder's lease to run out. It is
	// by the target's clock, and only for users.
	LeaseEnds time.Time `json:"LeaseEnds,omitzero"`
	// Source is where a failover reads its snapshot: a node, usually To, or OffSite.
	Source string `json:"Source,omitempty"`
	// Snapshot is the ID of the snapshot to restore, or "" for the newest that is whole and was not taken before
	// NotBefore. When the restore is done it is the one that was used, and Taken is its time.
	Snapshot  string    `json:"Snapshot,omitempty"`
	NotBefore time.Time `json:"NotBefore,omitzero"`
	Taken     time.Time `json:"Taken,omitzero"`
	// Until is the instant up to which WAL is replayed on top of Snapshot. Without it, a Snapshot that was asked for is
	// restored as it is, and the newest one with all its WAL.
	Until time.Time `json:"Until,omitzero"`
	// Epoch is the highest epoch that the target has seen in Source. A swarm from a backup may be behind it.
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
	// Final is the ID of its final snapshot, if the new holder has continued from that. A volume with the same files
	// needs no fork.
	Final string `json:"Final,omitempty"`
	// Err is why it has not done so yet.
	Err string `json:"Err,omitempty"`
}

// Fork is a volume that preserves a former holder's data from the time when that holder was replaced.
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
	// Size is the bytes in the volumes at the last snapshot. Pause is how long the writers were last paused.
	Size  int64         `json:"Size,omitempty"`
	Pause time.Duration `json:"Pause,omitempty"`
	// Stored is the bytes that the snapshots take on the holder.
	Stored int64 `json:"Stored,omitempty"`
	// Err is why the last snapshot was not taken. OverBudget is set if it was given up because of CopyPolicy.Pause.
	Err        string `json:"Err,omitempty"`
	OverBudget bool   `json:"OverBudget,omitempty"`
	// Fenced is set while the holder has no lease, and keeps the tasks from serving.
	Fenced bool `json:"Fenced,omitempty"`
	// Stopping is set from the beginning of the holder's orderly stop until it runs again. An automatic failover then
	// uses only Final.
	Stopping bool `json:"Stopping,omitempty"`
	// Run identifies the holder's process. Served is the last minute in which the holder has served while a keeper did
	// not answer.
	Run    string    `json:"Run,omitempty"`
	Served time.Time `json:"Served,omitzero"`
	// Final is the ID of a snapshot that has all writes: no task that writes has run since it was begun.
	Final string `json:"Final,omitempty"`
	// Every is the actual time between snapshots, if that is longer than CopyPolicy.Every.
	Every time.Duration `json:"Every,omitempty"`
	// WAL is the volume whose WAL is sent between snapshots. NoWAL is why a database's WAL is not sent.
	WAL   string `json:"WAL,omitempty"`
	NoWAL string `json:"NoWAL,omitempty"`
}

// VolumeCopy is the newest snapshot in one place.
type VolumeCopy struct {
	Node     string    `json:"Node"` // or OffSite
	Snapshot string    `json:"Snapshot,omitempty"`
	Taken    time.Time `json:"Taken,omitzero"`
	// SameAs is the ID of a later snapshot that was not sent, because it has the same files. Taken is then its time.
	SameAs string `json:"SameAs,omitempty"`
	// StoreLosses is the set's value at the time when the upload to OffSite began.
	StoreLosses uint64 `json:"StoreLosses,omitempty"`
	// Sent is the number of bytes that were sent for it.
	Sent int64 `json:"Sent,omitempty"`
	// Stored is the bytes that all snapshots take on a keeper.
	Stored int64 `json:"Stored,omitempty"`
	// Err is why a newer one has not arrived, and Failing is since when.
	Err     string    `json:"Err,omitempty"`
	Failing time.Time `json:"Failing,omitzero"`
	// Following is set while the place gets WAL as it is written. WAL is the instant that the copy had reached when
	// that last changed, because a report for each batch would be a write to the store each second.
	// For OffSite, it also follows the uploads.
	Following bool      `json:"Following,omitempty"`
	WAL       time.Time `json:"WAL,omitzero"`
	// Gaps counts the times that should be restorable with the WAL, and are not. The last is from GapFrom until GapTo.
	// The holder's entry stands for all nodes.
	Gaps    int       `json:"Gaps,omitempty"`
	GapFrom time.Time `json:"GapFrom,omitzero"`
	GapTo   time.Time `json:"GapTo,omitzero"`
}

// UpTo returns the instant that a restore from this copy would show. heard is when the holder was last heard from,
// which is now for one that answers.
func (c VolumeCopy) UpTo(heard time.Time) time.Time {
	upTo := c.Taken
	if c.WAL.After(upTo) {
		upTo = c.WAL
	}
	if c.Following && heard.After(upTo) {
		upTo = heard
	}
	return upTo
}

// Kind implements Object.
func (s *VolumeSet) Kind() Kind { return KindVolumeSet }

// Key implements Object.
func (s *VolumeSet) Key() string { return s.ID }

// CloneObject implements Object.
func (s *VolumeSet) CloneObject() Object { return s.Clone() }

// Clone returns a copy that shares nothing with s.
func (s *VolumeSet) Clone() *VolumeSet { return deepClone(s) }

// Name names the set in a sentence about one volume: "data", or "data (with logs, wal)". It shows the paths of a
// machine, which are private.
func (s *VolumeSet) Name() string { return firstWithOthers(s.Members()) }

// PublicName is Name with the names that stand for paths.
func (s *VolumeSet) PublicName() string { return firstWithOthers(s.Volumes) }

func firstWithOthers(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return names[0] + " (with " + strings.Join(names[1:], ", ") + ")"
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
	return slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return id == "" || id == OffSite })
}

// Copy returns the newest snapshot on a node or OffSite. It has only Node if there is none.
func (s *VolumeSet) Copy(node string) VolumeCopy {
	if i := slices.IndexFunc(s.Copies, func(c VolumeCopy) bool { return c.Node == node }); i >= 0 {
		return s.Copies[i]
	}
	return VolumeCopy{Node: node}
}

// HasFinal reports whether a node, or OffSite, has all writes.
func (s *VolumeSet) HasFinal(node string) bool {
	c := s.ConfirmedCopy(node)
	return s.Status.Final != "" && (c.Snapshot == s.Status.Final || c.SameAs == s.Status.Final)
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
	stoppedForChange := s.Change != nil && s.Change.Phase != PhaseCopying
	return !s.Arriving && !s.Behind() && !stoppedForChange
}

// Behind reports whether the set has had a holder that the store has forgotten. What Holder has may then be stale.
func (s *VolumeSet) Behind() bool { return s.Later > s.Epoch }

// AfterRecovery returns a copy of the set for a store that was put back to an earlier state. Its orders to delete
// something are taken back, because they may concern newer data by now, and the holder may follow any terms.
func (s *VolumeSet) AfterRecovery() *VolumeSet {
	s = s.Clone()
	s.Recovered = true
	s.Obeyed.Keepers = nil
	s.Requests = nil
	if s.InPlace {
		s.Status.Run = "" // see AwaitsRecovery
	}
	if s.Change != nil && s.Change.Kind == ChangeRestore {
		s.Change = nil
	}
	for i := range s.Copies {
		s.Copies[i].Following = false // until the holder says so again
	}
	for i := range s.Former {
		s.Former[i].Fork = true
	}
	if len(s.Volumes) > 0 {
		s.Keepers = append(s.Keepers, s.Retired...)
		s.Retired = nil
		s.Terms++
	}
	return s
}

// Renewable reports whether the leader or a keeper may renew the lease of a node that asks as the holder at an epoch.
func (s *VolumeSet) Renewable(node string, epoch uint64) bool {
	failsOver := s.Change != nil && s.Change.Kind == ChangeFailover
	return s.Holder == node && s.Epoch == epoch && !failsOver
}

// Places returns where the set should have copies: its keepers, and OffSite.
func (s *VolumeSet) Places() []string {
	if s.Policy.OffSite != "" || s.Copy(OffSite).Snapshot != "" {
		return append(slices.Clone(s.Keepers), OffSite)
	}
	return s.Keepers
}

// CopiesText lists the copies with their ages, and a change that is under way. name returns the name of a node.
func (s *VolumeSet) CopiesText(name func(id string) string, now time.Time) string {
	var list []string
	for _, id := range s.Places() {
		c, text := s.Copy(id), "none yet"
		// A holder that is lost or has stopped may not have been able to report that a copy has fallen behind.
		holderRuns := len(s.Contacts) == 0 && !s.Status.Stopping
		if s.MayBeLost(id) {
			text = "may be lost"
		} else if c.Following && holderRuns {
			text = "up to date"
		} else if c.Snapshot != "" {
			text = max(now.Sub(c.UpTo(s.heardBy(id))), 0).Round(time.Second).String() + " old"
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

// heardBy returns when a keeper last heard from a holder that is down, or zero.
func (s *VolumeSet) heardBy(keeper string) time.Time {
	if i := slices.IndexFunc(s.Contacts, func(c KeeperContact) bool { return c.Node == keeper }); i >= 0 {
		return s.Contacts[i].Heard
	}
	return time.Time{}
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
	age := max(cmp.Or(c.Lost, c.Started).Sub(c.Taken), 0).Round(time.Second)
	return "continues from a copy that was " + age.String() + " old"
}
