package state

import (
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Backups says where the leader keeps backups of the swarm. Workers get only the credentials of its store.
type Backups struct {
	// Store is the file that describes the off-site store, and Key the secrets.ArchiveKey, as JSON.
	Store []byte `json:"Store"`
	Key   []byte `json:"Key"`
	// Volumes is set if volumes go to the store, too: see Data.Backup.
	Volumes bool `json:"Volumes,omitempty"`
	// Upgraded is when the swarm got feature.AllPaths, if its backups included volumes by then.
	Upgraded time.Time `json:"Upgraded,omitzero"`
	// Images is set if the images that no registry has go to the store, too.
	Images bool `json:"Images,omitempty"`
	// NamedImages are those images, by their names in services, hooks and secrets. The leader keeps it up to date.
	NamedImages map[string]BackupImage `json:"NamedImages,omitempty"`
	// Verification is zero until a recovery is rehearsed, or scheduled to be.
	Verification Verification `json:"Verification,omitzero"`
	BackupStatus
}

// BackupImage is an image that the backups should have.
type BackupImage struct {
	ID string `json:"ID"`
	// Stored is set if the store had all of the image when the leader last looked. Otherwise Err may say why not.
	Stored bool   `json:"Stored,omitempty"`
	Err    string `json:"Err,omitempty"`
	// Reasons has the private parts of Err.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// BackupStatus is the part of Backups that users may see.
type BackupStatus struct {
	// Last is the time of the newest backup, and Err is why there is no newer one.
	Last time.Time `json:"Last,omitzero"`
	Err  string    `json:"Err,omitempty"`
	// Reasons has the private parts of Err.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// SetErr says why there is no newer backup.
func (s *BackupStatus) SetErr(err reason.Message) {
	s.Err = err.String()
	s.Reasons = reason.TableOf(err)
}

// LabelRestored is a label of a swarm that was restored from a backup, with the time of the restore. The restore may be
// a drill beside the swarm that made the backup, so such a swarm changes nothing in off-site stores. The label is
// removed by a user, or when a node of the backup returns.
const LabelRestored = "meshswarm.restored"

// Restored returns the time in LabelRestored, and whether the swarm has that label.
func (c *Cluster) Restored() (time.Time, bool) {
	if c == nil {
		return time.Time{}, false
	}
	text, ok := c.Spec.Labels[LabelRestored]
	at, _ := time.Parse(time.RFC3339Nano, text)
	return at, ok
}
