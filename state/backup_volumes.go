package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// LabelVolumeBackup is true or false: whether the swarm's backup includes a service's data. See Data.Backup.
	LabelVolumeBackup = "meshswarm.volumes.backup"
	// LabelMountBackup is the prefix of labels that decide this for one mount, by its target:
	// meshswarm.volumes.backup./media=false.
	LabelMountBackup = LabelVolumeBackup + "."
)

// BackupChoice is what the swarm's backup does with a service's Data.
type BackupChoice int

// The values of a BackupChoice.
const (
	BackupAlways   BackupChoice = iota
	BackupIfItFits              // into half of its node's free disk; otherwise the user has to decide
	BackupLeftOut               // it is listed as left out
	BackupDeclined              // the user has exempted it
)

// Backup returns what the swarm's backup does with the data of a service with these labels.
func (d Data) Backup(labels map[string]string) BackupChoice {
	asked := labels[LabelMountBackup+d.Target]
	if asked == "" && !OnlyEnablesOptions(labels) {
		asked = labels[LabelVolumeBackup]
	}

	switch {
	case asked == "false":
		return BackupDeclined
	case d.Kind == DataShared || d.Kind == DataDropped:
		return BackupLeftOut
	case asked == "true":
		return BackupAlways
	case d.Path != "":
		return BackupIfItFits
	}
	return BackupAlways
}

// MaxUpgradedPath is the size up to which the path of a service from before Backups.Upgraded joins the backup by
// itself. Nobody expects an upgrade to begin a large upload.
const MaxUpgradedPath = 1 << 30

// OnlyEnablesOptions reports whether a service may have LabelVolumeBackup only because its options for snapshots need
// that, as `deploy` then sets it by itself. The label then says nothing about paths of the machine.
func OnlyEnablesOptions(labels map[string]string) bool {
	hasOptions := labels[LabelVolumeOffSiteEvery]+labels[LabelVolumeOffSiteKeep] != ""
	return labels[LabelVolumeBackup] == "true" && hasOptions && labels[LabelVolumeOffSite] == ""
}

// SwarmStore is the CopyPolicy.OffSite of a set that uses the store of Backups. No secret can have this name.
const SwarmStore = "(swarm)"

// backupEvery is the default time between two snapshots that are sent to the SwarmStore.
const backupEvery = time.Hour

// StoreID is the VolumeSet.OffSiteSecret of the sets that use the SwarmStore. It changes with the store's file, so that
// their holders fetch it again. It is "" if the backups include no volumes. b may be nil.
func (b *Backups) StoreID() string {
	if b == nil || !b.Volumes {
		return ""
	}
	sum := sha256.Sum256(b.Store) // the file has a random key, so this reveals nothing
	return "swarm-store-" + hex.EncodeToString(sum[:8])
}

// WantsBackup reports whether a service with these labels has not declined the swarm's backup as a whole. Data.Backup
// decides about each of its mounts.
func WantsBackup(labels map[string]string) bool { return labels[LabelVolumeBackup] != "false" }

// BackupPolicy returns the policy of a service whose volumes go to the SwarmStore, and to no keeper.
func BackupPolicy(labels map[string]string) CopyPolicy {
	own := map[string]string{}
	maps.Copy(own, labels)
	own[LabelVolumeOffSite] = SwarmStore
	for _, unused := range []string{LabelVolumeCopies, LabelVolumeFailover, LabelVolumeMaxAge, LabelVolumeKeepers} {
		delete(own, unused)
	}
	_, fixedEvery := own[LabelVolumeEvery]
	if !fixedEvery { // a snapshot that goes nowhere would only pause the tasks
		own[LabelVolumeEvery] = cmp.Or(own[LabelVolumeOffSiteEvery], backupEvery.String())
		delete(own, LabelVolumeOffSiteEvery)
	}
	p, err := ParseCopyPolicy(own)
	if err != nil { // a stored service may have unchecked labels beside copies=0
		return BackupPolicy(nil)
	}
	p.AutoEvery = !fixedEvery
	return p
}

// WithSwarmStore returns the policy of replicated volumes that also go to the SwarmStore.
func (p CopyPolicy) WithSwarmStore() CopyPolicy {
	p.OffSite = SwarmStore
	if p.OffSiteEvery == 0 && p.Every < backupEvery {
		p.OffSiteEvery = backupEvery
	}
	return p
}

// Replicated reports whether the services of a set have asked for its snapshots. A drain moves only such a set.
func (s *VolumeSet) Replicated() bool { return s.Policy.Active() && !s.BackupOnly }

// Spreads reports whether the tasks of a service may use a volume of this name on several nodes. An ordinary VolumeSet
// would tie them to one node, so the swarm's backup gives each node a set that is InPlace.
func Spreads(s *Service, volume string) bool {
	_, mayStartEmpty := VolumeWait(s)
	if mayStartEmpty || s.Mode().PerNode() {
		return true
	}
	sameForAllSlots := slices.Contains(LocalVolumes(s.Spec.TaskTemplate.ContainerSpec), volume)
	return sameForAllSlots && !RunsOnce(s) && !SharesVolumes(&s.Spec)
}

// BackupGap is something that a recovery from the off-site stores would lack.
type BackupGap struct {
	Cause GapCause `json:"Cause"`
	// Name is the name of a volume or an image, or a path, and Service names a service that uses it.
	Name    string `json:"Name"`
	Service string `json:"Service,omitempty"`
	// Node is the name of the node that has the data. Target is the data's path in the service's containers, and Size
	// its bytes, if they are known.
	Node   string `json:"Node,omitempty"`
	Target string `json:"Target,omitempty"`
	Size   int64  `json:"Size,omitempty"`
	// Pending is set for an image or files that the backups include, but do not have yet. Err is why the upload fails,
	// and Reasons has its private parts.
	Pending bool         `json:"Pending,omitempty"`
	Err     string       `json:"Err,omitempty"`
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// GapCause says why a backup lacks something.
type GapCause string

// The causes of a BackupGap.
const (
	GapStateOnly GapCause = "state-only" // the swarm's backup is off, or includes no volumes
	GapOptedOut  GapCause = "opted-out"  // by LabelVolumeBackup
	GapNotYet    GapCause = "not-yet"    // the volume's node has not begun with it
	GapImage     GapCause = "image"      // no registry has the image
	GapFiles     GapCause = "files"      // a project's files are in an image; Name is their path in the task

	GapTooLarge  GapCause = "too-large" // a path does not fit, and the user has not decided (BackupIfItFits)
	GapUndecided GapCause = "undecided" // a path may exceed MaxUpgradedPath, and the user has not decided
	GapShared    GapCause = "shared"    // DataShared, or a MachinePath that is Shared
	GapDropped   GapCause = "dropped"   // DataDropped; Name is its path in the task

	// GapOfOldRule is only read, from the rehearsals and answers of 0.7, which left out the paths outside a project.
	GapOfOldRule GapCause = "machine"
)

// IsMissing reports whether the gap's data belongs in the backup. A rehearsal then fails. Otherwise the data is left
// out by a rule or by the user, and is only listed.
func (g BackupGap) IsMissing() bool {
	return !slices.Contains([]GapCause{GapOptedOut, GapShared, GapDropped, GapOfOldRule}, g.Cause)
}
