package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/reason"
)

// LabelVolumeBackup is true or false: whether the swarm's backup includes a service's volumes. Without the label, it
// includes those of stacks.
const LabelVolumeBackup = "meshswarm.volumes.backup"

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

// WantsBackup reports whether the swarm's backup of volumes is meant for a service with these labels.
func WantsBackup(labels map[string]string) bool {
	if text, ok := labels[LabelVolumeBackup]; ok {
		return text == "true"
	}
	return labels[LabelStack] != ""
}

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

// Spreads reports whether the tasks of a service may use a volume of this name on several nodes. A VolumeSet would tie
// them to one node, so the swarm's backup leaves such a volume out.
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
	// Name is the name of a volume or an image, and Service names a service that uses it.
	Name    string `json:"Name"`
	Service string `json:"Service,omitempty"`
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
	GapNoStack   GapCause = "no-stack"   // the volume's services are in no stack, and lack LabelVolumeBackup
	GapOptedOut  GapCause = "opted-out"  // by LabelVolumeBackup
	GapPerNode   GapCause = "per-node"   // several nodes may each have a volume with the name
	GapMayBeLost GapCause = "wait"       // the service has LabelVolumeWait
	GapNotYet    GapCause = "not-yet"    // the volume's node has not begun with it
	GapImage     GapCause = "image"      // no registry has the image
	GapFiles     GapCause = "files"      // a project's files are in an image; Name is their path in the task
)
