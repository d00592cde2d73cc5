package control

import (
	"context"
	"crypto/subtle"
	"errors"
	"slices"
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// firstBackupTime is how long a request waits for the store, and for the first backup.
	firstBackupTime = 2 * time.Minute
	// maxBackupSetting limits the store's file and the key together.
	maxBackupSetting = 64 << 10
)

var errOtherKey = apierr.Conflict("the store's file has another key than the swarm's backups, so the files that you " +
	"have put away would not open new ones: use the same key= line, or run `meshswarm backup --stop` first")

// errUnchanged ends a transaction that has nothing to store.
var errUnchanged = errors.New("nothing is changed")

// keepBackups turns on or changes the swarm's off-site backups, provided that the leader reaches the off-site store,
// and waits for the first backup.
func (r request) keepBackups() (any, error) {
	var s api.BackupSetting
	if err := httputils.ReadJSON(r.Request, &s); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), firstBackupTime)
	defer cancel()
	keepsStore := s.Store == "" && (s.Volumes != nil || s.Images != nil)
	if !keepsStore {
		if err := r.checkBackupStore(ctx, s); err != nil {
			return nil, err
		}
	}
	var outcome api.BackupOutcome
	err := r.changeBackups(func(c *state.Cluster) error {
		if c.Backups == nil && keepsStore {
			return apierr.Conflict("the swarm has no off-site backups: set them up with `meshswarm backup " +
				"--outside FILE`")
		}

		former, err := formerKey(c.Backups, s)
		if err != nil {
			return err
		}
		outcome = api.BackupOutcome{Former: former}
		if s.CheckPassphrase && outcome.Former != nil {
			outcome.Unchanged = true
			return errUnchanged
		}

		c.Backups = withSetting(c, s)
		_, outcome.ReadOnly = c.Restored()
		outcome.Volumes, outcome.Images = c.Backups.Volumes, c.Backups.Images
		return nil
	})
	if errors.Is(err, errUnchanged) {
		return outcome, nil
	}
	if err != nil || outcome.ReadOnly {
		return outcome, err
	}
	outcome.BackupStatus = r.awaitBackup(ctx)
	return outcome, nil
}

func (r request) checkBackupStore(ctx context.Context, s api.BackupSetting) error {
	store, err := snapshot.ParseOffSite([]byte(s.Store))
	if err == nil {
		err = store.CheckLasting()
	}
	switch {
	case err != nil:
		return apierr.Invalid("the off-site store: %w", err)
	case !backup.ValidRequest(s.Key) || len(s.Store)+len(s.Key) > maxBackupSetting:
		return apierr.Invalid("no key for the backups, or the request is too large")
	}
	ctx, stop := keeper.Patiently(ctx)
	defer stop()
	if _, err := store.Backups(ctx); err != nil {
		return apierr.Conflict("the leader cannot use the off-site store: %w", err)
	}
	return nil
}

// formerKey returns api.BackupOutcome.Former. It refuses a setting that replaces the store's key.
func formerKey(before *state.Backups, s api.BackupSetting) ([]byte, error) {
	if before == nil || s.Store == "" {
		return nil, nil
	}

	former, formerErr := snapshot.ParseOffSite(before.Store)
	next, err := snapshot.ParseOffSite([]byte(s.Store))
	if formerErr == nil && err == nil && !former.SameKey(next) {
		return nil, errOtherKey
	}
	return backup.Sample(before.Key), nil
}

// withSetting returns the swarm's backup configuration with s applied. Only a first setup includes volumes by default,
// and images unless it is without volumes.
func withSetting(c *state.Cluster, s api.BackupSetting) *state.Backups {
	b := state.Backups{Volumes: true, Images: s.Volumes == nil || *s.Volumes}
	if c.Backups != nil {
		b = *c.Backups
	}
	if s.Store != "" {
		b.Store = []byte(s.Store)
		b.Key = s.Key
	}
	if s.Images != nil {
		b.Images = *s.Images
	}
	if s.Store != "" || s.Images != nil { // the leader makes a backup now, and looks for each image in the store
		named := b.NamedImages
		b.BackupStatus, b.NamedImages = state.BackupStatus{}, nil
		if b.Images {
			b.NamedImages = map[string]state.BackupImage{}
			for name, image := range named {
				b.NamedImages[name] = state.BackupImage{ID: image.ID}
			}
		}
	}
	if s.Volumes != nil {
		b.Volumes = *s.Volumes
	}
	return &b
}

// awaitBackup returns the outcome of the first backup.
func (r request) awaitBackup(ctx context.Context) state.BackupStatus {
	for v := r.cluster.Store().View(); ; v = r.cluster.Store().View() {
		if b := v.Cluster().Backups; b != nil && b.BackupStatus != (state.BackupStatus{}) {
			return b.BackupStatus
		}
		if r.cluster.Store().WaitIndex(ctx, v.Index()+1) != nil {
			return state.BackupStatus{Err: "it has not ended yet"}
		}
	}
}

func (r request) stopBackups() (any, error) {
	return nil, r.changeBackups(func(c *state.Cluster) error {
		c.Backups = nil
		return nil
	})
}

func (r request) changeBackups(change func(*state.Cluster) error) error {
	return r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		c := v.Cluster().Clone()
		if c == nil {
			return nil, ErrPreparing
		}
		if err := change(c); err != nil {
			return nil, err
		}
		return []state.Op{updateOp(c)}, nil
	})
}

// HasOffSiteBackups reports whether the swarm's state or one of its volumes goes to an off-site store.
func HasOffSiteBackups(v state.View) bool {
	if c := v.Cluster(); c != nil && c.Backups != nil {
		return true
	}
	return slices.ContainsFunc(v.VolumeSets(), func(s *state.VolumeSet) bool { return s.Policy.OffSite != "" })
}

// BackupGaps returns the volumes that a recovery would lack, if the swarm HasOffSiteBackups.
func BackupGaps(v state.View, now time.Time) []state.BackupGap {
	if !HasOffSiteBackups(v) {
		return nil
	}
	return sched.VolumePlanner(v, now).BackupGaps()
}

// compareSwarmStore is compareSecret for the store of the swarm's backups.
func compareSwarmStore(b *state.Backups, fingerprint string) (any, error) {
	own, err := snapshot.ParseOffSite(b.Store)
	if err != nil || subtle.ConstantTimeCompare([]byte(fingerprint), []byte(own.Fingerprint())) != 1 {
		return nil, apierr.Conflict("the swarm's backups use another store, key or credentials")
	}
	return api.SecretComparison{Same: true}, nil
}
