// Package keeper keeps backups of the swarm in an off-site store, while state.Cluster.Backups asks for that. The
// leader makes one after each change that a recovery would miss, and otherwise once a day. Tasks, job runs and the ages
// of copies are not such changes. A second goroutine uploads and prunes the images that the backups name.
// A Verifier rehearses recoveries from these backups.
package keeper

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	tick = time.Second
	// lookEvery is how often the leader looks for changes, and retryEvery how often it repeats a backup that fails.
	lookEvery, retryEvery = 10 * time.Second, time.Minute
	idleEvery             = 24 * time.Hour
	// checkStoreEvery is how often a leader without changes asks whether the store has lost its backup, or another
	// swarm has taken its place there.
	checkStoreEvery = 10 * time.Minute
)

// Cluster is the swarm as a manager sees and changes it (control.Cluster).
type Cluster interface {
	Store() *state.Store
	Propose(ctx context.Context, b state.Batch) (index uint64, err error)
}

// Keeper makes the backups while its manager leads. All exported fields must be set.
type Keeper struct {
	Cluster Cluster
	// Write writes a backup of a view, with the key in state.Backups.
	Write  func(v state.View, key []byte, w io.Writer) error
	Images Images
	Logger *slog.Logger

	// roundDue tells the uploader of a new backup, and backupDue the other way that the newest lacks its list.
	roundDue, backupDue atomic.Bool
	changing            sync.Mutex // held by change

	next     time.Time // when to check for changes again
	restored bool      // whether the swarm was marked as restored at the last check
	saved    [sha256.Size]byte
	checked  time.Time // when the newest backup was last known to be this swarm's
}

// Run makes backups until ctx ends. The leader runs it for its term.
func (k *Keeper) Run(ctx context.Context) {
	var uploading sync.WaitGroup
	defer uploading.Wait()
	uploading.Go(func() { (&uploader{Keeper: k}).run(ctx) })
	for now := range state.TicksWhile(ctx, k.Cluster.Store(), tick, hasBackups) {
		k.step(ctx, now)
	}
}

// step makes a backup if one is due, and records the outcome in the store.
func (k *Keeper) step(ctx context.Context, now time.Time) {
	v := k.Cluster.Store().View()
	if !hasBackups(v) {
		return
	}
	b := v.Cluster().Backups
	_, restored := v.Cluster().Restored()
	if now.Before(k.next) && b.BackupStatus != (state.BackupStatus{}) && restored == k.restored {
		return
	}
	k.next, k.restored = now.Add(lookEvery), restored
	k.nameImages(ctx, v, now)
	v = k.Cluster.Store().View()
	if ctx.Err() != nil || !hasBackups(v) {
		return
	}
	b = v.Cluster().Backups
	sum := fingerprint(v)
	lacksList := k.backupDue.Swap(false)
	age := now.Sub(b.Last) // negative if the clock was ahead
	isCurrent := sum == k.saved && age > -retryEvery && age < idleEvery && !lacksList
	if isCurrent && (b.Err == "" || b.Reasons.Of(b.Err).Code == reason.ForeignBackup) {
		if now.Sub(k.checked).Abs() >= checkStoreEvery && !k.noticeLoss(ctx, v, now) {
			k.checkOwner(ctx, v, now)
		}
		return
	}
	if k.noticeLoss(ctx, v, now) { // the new backup would hide it
		return
	}
	status := state.BackupStatus{Last: now.UTC().Truncate(time.Second)}
	if err := k.save(ctx, v, now); err == nil {
		k.saved = sum
		k.checked = now
	} else if ctx.Err() != nil {
		return
	} else {
		status = state.BackupStatus{Last: b.Last}
		status.SetErr(reason.FromError(err))
		k.next = now.Add(retryEvery)
		if b.Err == "" {
			k.Logger.Warn("write an off-site backup", "err", err)
		}
	}
	if err := k.change(ctx, b, now, func(b *state.Backups) { b.BackupStatus = status }); err != nil {
		k.saved = [sha256.Size]byte{} // the next backup records its own outcome
	}
	k.roundDue.Store(true)
}

func hasBackups(v state.View) bool { return v.Cluster() != nil && v.Cluster().Backups != nil }

// isSameSetup reports whether what was found out about b also holds for a, which may be nil.
func isSameSetup(a, b *state.Backups) bool {
	return a != nil && bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Store, b.Store) && a.Images == b.Images
}

// change stores an outcome, unless a user has changed the setup since before.
func (k *Keeper) change(ctx context.Context, before *state.Backups, now time.Time, set func(*state.Backups)) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	old := k.Cluster.Store().View().Cluster()
	if !isSameSetup(old.Backups, before) {
		return nil
	}
	c := old.Clone()
	set(c.Backups)
	is, was := c.Backups, old.Backups
	if is.BackupStatus == was.BackupStatus && maps.Equal(is.NamedImages, was.NamedImages) {
		return nil
	}
	op := state.Op{Action: state.Update, Object: c, Expected: c.Modified}
	_, err := k.Cluster.Propose(ctx, state.Batch{Ops: []state.Op{op}, Time: now})
	return err
}

func (k *Keeper) save(ctx context.Context, v state.View, now time.Time) error {
	c := v.Cluster()
	if _, restored := c.Restored(); restored {
		return snapshot.ErrReadOnly
	}
	store, err := openOwnStore(ctx, v)
	if err != nil {
		return err
	}
	if c.Backups.Last.IsZero() { // a user waits for it; later backups are simply repeated
		patient, stop := Patiently(ctx)
		defer stop()
		ctx = patient
	}
	var archive bytes.Buffer
	if err := k.Write(v, c.Backups.Key, &archive); err != nil {
		return err
	}
	if c.Backups.Images {
		return store.PutBackupWithImages(ctx, c.ID, now, archive.Bytes(), imageList(c.Backups))
	}
	return store.PutBackup(ctx, c.ID, now, archive.Bytes())
}

// fingerprint hashes everything that a recovery needs, so a new hash means that a backup is due.
func fingerprint(v state.View) (sum [sha256.Size]byte) {
	hash := sha256.New()
	add := func(values ...any) { _ = json.NewEncoder(hash).Encode(values) } // all of them are stored as JSON
	c := v.Cluster().Clone()
	c.Header = state.Header{}
	c.Backups.BackupStatus = state.BackupStatus{}
	c.Backups.Verification = state.Verification{Every: c.Backups.Verification.Every}
	images := imageList(c.Backups)
	c.Records, c.Backups.NamedImages = nil, nil
	add(c, images)
	for _, n := range v.Nodes() {
		add(n.ID, n.Spec, n.Role, n.Description.Hostname, n.ControlAddr, n.Volumes)
	}
	for _, s := range v.Services() {
		staysStopped := s.StackState() == state.StackStopped // a sleeping stack wakes up by itself
		add(s.ID, s.Version, s.SpecVersion, s.PendingDelete, staysStopped)
	}
	for _, s := range v.VolumeSets() {
		add(s.ID, s.Volumes, s.Holder, s.Epoch, s.Keepers, s.OffSiteSecret, s.Dropped, s.StoreLosses)
	}
	for _, d := range v.Deploys("") { // a restored leader would go on with a deploy that has ended, and might undo it
		add(d.Key(), d.Outcome)
	}
	modified(add, v.Networks())
	modified(add, v.Secrets())
	modified(add, v.Configs())
	modified(add, v.ClusterVolumes())
	modified(add, v.Certificates())
	hash.Sum(sum[:0])
	return sum
}

func modified[T state.Object](add func(...any), objects []T) {
	for _, o := range objects {
		add(o.Key(), o.Head().Modified)
	}
}
