package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A recovered swarm has the ID of its predecessor, and a later generation (state.LabelGeneration). It leaves a claim in
// each store before its first change there, and from then on the earlier generations change nothing. Claims are never
// replaced or removed, so two swarms that claim at once agree on the outcome.

// ErrReplaced is returned for every change that a swarm tries in a store which a later generation has claimed.
var ErrReplaced = reason.Public("this swarm was replaced by one that was recovered from its backups, and changes " +
	"nothing in the off-site store: `meshswarm swarm take-over` makes it the owner again",
).As(reason.StoreReplaced).Err()

// ErrForeignBackup means that a recovery would restore another swarm with this one's ID.
var ErrForeignBackup = reason.Public("the newest backup in the off-site store is from another swarm with the same " +
	"ID: run `meshswarm swarm take-over` on the swarm that you want to keep").As(reason.ForeignBackup).Err()

const (
	// claimsValid is how long a writer relies on the claims that it has listed.
	claimsValid = 10 * time.Second
	// claimsValidForWAL is longer, because listings cost as much as uploads. A late chunk extends only its own run.
	claimsValidForWAL = 5 * time.Minute
)

// generationForm matches all generations but the first, which is "". They are ordered like their texts.
var generationForm = lazyregexp.New(`^[0-9]{15}-[0-9a-z]+$`)

// owner is a generation of a swarm.
type owner struct {
	// Swarm is Backup.Swarm.
	Swarm      string `json:"Swarm"`
	Generation string `json:"Generation,omitempty"`
}

// dir is the part of the names of its state backups and images. 0.6 takes a later generation for another swarm, and so
// never prunes it.
func (w owner) dir() string {
	if w.Generation == "" {
		return w.Swarm
	}
	return w.Swarm + "-" + w.Generation
}

func ownerOfDir(dir string) owner {
	swarm, generation, _ := strings.Cut(dir, "-")
	if !generationForm.MatchString(generation) {
		return owner{Swarm: dir}
	}
	return owner{swarm, generation}
}

func claimsOf(swarm string) string { return "generations/" + swarm + "/" }

func latestClaim(ctx context.Context, b backend, swarm string) (latest string, _ error) {
	sizes, err := b.list(ctx, claimsOf(swarm))
	for name := range sizes {
		if generation := path.Base(name); generationForm.MatchString(generation) {
			latest = max(latest, generation)
		}
	}
	return latest, err
}

// owned is a backend that makes changes only while no later generation has claimed the store.
type owned struct {
	backend
	owner owner

	mu       sync.Mutex
	checked  time.Time
	replaced bool
}

// claim makes sure that the store is the owner's, unless that was so within the given time.
func (b *owned) claim(ctx context.Context, valid time.Duration) error {
	now := time.Now().Round(0) // the monotonic clock stands still while a machine is suspended

	b.mu.Lock()
	isKnown := !b.replaced && now.Sub(b.checked).Abs() < valid
	b.mu.Unlock()
	if isKnown {
		return nil
	}

	own := b.owner.Generation
	latest, err := latestClaim(ctx, b.backend, b.owner.Swarm)
	if err == nil && latest < own {
		err = b.backend.put(ctx, claimsOf(b.owner.Swarm)+own, []byte(own))
	}
	if err != nil {
		return err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.checked = now
	b.replaced = latest > own
	if b.replaced {
		return ErrReplaced
	}
	return nil
}

func (b *owned) put(ctx context.Context, name string, data []byte) error {
	valid := claimsValid
	if strings.HasPrefix(name, "wal/") {
		valid = claimsValidForWAL
	}

	if err := b.claim(ctx, valid); err != nil {
		return err
	}
	return b.backend.put(ctx, name, data)
}

func (b *owned) clone(ctx context.Context, from, to string) error {
	if err := b.claim(ctx, claimsValid); err != nil {
		return err
	}
	return b.backend.clone(ctx, from, to)
}

func (b *owned) remove(ctx context.Context, name string) error {
	if err := b.claim(ctx, claimsValid); err != nil {
		return err
	}
	return b.backend.remove(ctx, name)
}

// IsReplaced reports whether the last change has failed with ErrReplaced. The swarm may have a later generation by now,
// which only a new grant has.
func (r *Repository) IsReplaced() bool {
	b, isOwned := r.backend.(*owned)
	if !isOwned {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	return b.replaced
}

// checkOwner returns ErrReplaced before a change has begun, and so before an error that the successor's data causes.
func (r *Repository) checkOwner(ctx context.Context) error {
	if b, isOwned := r.backend.(*owned); isOwned {
		return b.claim(ctx, claimsValid)
	}
	return nil
}

// ParseOffSiteOf is ParseOffSite for a generation of a running swarm. It writes under that generation's names, and its
// changes and those with its grants fail with ErrReplaced once a later generation has claimed the store.
func ParseOffSiteOf(file []byte, swarmID, generation string) (*OffSite, error) {
	o, err := ParseOffSite(file)
	if err != nil {
		return nil, err
	}

	o.owner = owner{o.swarmDir(swarmID), generation}
	if _, onlyReads := o.backend.(readOnly); !onlyReads {
		o.backend = &owned{backend: o.backend, owner: o.owner}
	}
	return o, nil
}

// Claim makes the swarm of ParseOffSiteOf the store's owner now, instead of with its first change.
func (o *OffSite) Claim(ctx context.Context) error {
	b, isOwned := o.backend.(*owned)
	if !isOwned {
		return ErrReadOnly
	}
	return b.claim(ctx, claimsValid)
}

// LatestGeneration returns the generation of a swarm that owns the store.
func (o *OffSite) LatestGeneration(ctx context.Context, swarmID string) (string, error) {
	return latestClaim(ctx, o.backend, o.swarmDir(swarmID))
}

// Swarm is what tells a running swarm's backups from those of another with its ID.
type Swarm struct {
	ID, Generation string
	// Managers has the IDs of its managers, and Index is that of its log.
	Managers []string
	Index    uint64
	// LastBackup is the time of the backup that it has recorded last.
	LastBackup time.Time
}

// CheckNewest returns ErrReplaced or ErrForeignBackup unless a recovery from the store would restore a swarm, or find
// no backup at all. It only reads.
func (o *OffSite) CheckNewest(ctx context.Context, s Swarm) error {
	latest, err := o.LatestGeneration(ctx, s.ID)
	if err != nil {
		return err
	}
	if latest > s.Generation {
		return ErrReplaced
	}

	all, err := o.BackupsOf(ctx, s.ID)
	if err != nil || len(all) == 0 {
		return err
	}

	switch newest := all[0]; {
	case newest.Generation > s.Generation:
		return ErrReplaced
	case newest.Generation < s.Generation:
		return ErrForeignBackup
	case newest.Time.Unix() == s.LastBackup.Unix():
		return nil
	default:
		return o.checkWriter(ctx, newest, s)
	}
}

// checkWriter is CheckNewest within a generation, which swarms share if 0.6 has recovered one from the other. A
// recovery raises the index of the log beyond all that its predecessor reaches.
func (o *OffSite) checkWriter(ctx context.Context, b Backup, s Swarm) error {
	about, err := o.readBackupHeader(ctx, b)
	if errors.Is(err, errUnreadableBackup) || errors.Is(err, fs.ErrNotExist) {
		return nil // the next backup takes its place
	}
	if err != nil {
		return fmt.Errorf("read backup %s: %w", b.ID, err)
	}

	switch {
	case slices.Contains(s.Managers, about.NodeID):
		return nil
	case about.Index > s.Index:
		return ErrReplaced
	default:
		return ErrForeignBackup
	}
}

// LatestEpoch returns the highest epoch of a set's snapshots in the store, or 0.
func (o *OffSite) LatestEpoch(ctx context.Context, set string, k Keying) (uint64, error) {
	headers, err := o.openDir(set, o.dirOf(set, k)).Snapshots(ctx)
	if err != nil || len(headers) == 0 {
		return 0, err
	}
	return headers[0].Epoch, nil
}
