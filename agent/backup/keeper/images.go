package keeper

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// checkImagesEvery is how often the leader checks that the store still has the images.
const checkImagesEvery = time.Hour

// Images has the swarm's images.
type Images interface {
	// ToBackUp returns the IDs of the images that a recovery would need and no registry has, by their names.
	ToBackUp(ctx context.Context, v state.View) map[string]string
	// Open reads an image from whichever node has it.
	Open(ctx context.Context, id, name string) (*snapshot.ImageReader, error)
}

// nameImages brings state.Backups.NamedImages up to date, so that the next backup says which images it needs.
func (k *Keeper) nameImages(ctx context.Context, v state.View, now time.Time) {
	b := v.Cluster().Backups
	if !b.Images {
		return
	}
	ids := k.Images.ToBackUp(ctx, v)
	err := k.change(ctx, b, now, func(b *state.Backups) {
		named := map[string]state.BackupImage{}
		for name, id := range ids {
			named[name] = b.NamedImages[name]
			if named[name].ID != id {
				named[name] = state.BackupImage{ID: id}
			}
		}
		b.NamedImages = named
	})
	if err != nil && ctx.Err() == nil {
		k.Logger.Warn("record which images the off-site backup needs", "err", err)
	}
}

// imageList returns the NamedImages, each image once.
func imageList(b *state.Backups) (list []snapshot.Image) {
	for _, name := range slices.Sorted(maps.Keys(b.NamedImages)) {
		id := b.NamedImages[name].ID
		i := slices.IndexFunc(list, func(image snapshot.Image) bool { return image.ID == id })
		if i < 0 {
			i, list = len(list), append(list, snapshot.Image{ID: id})
		}
		list[i].Names = append(list[i].Names, name)
	}
	return list
}

// uploader sends the images that backups name to the store, and removes those that none names. It does one after the
// other, and beside the backups of the state, which never wait for it.
type uploader struct {
	*Keeper
	next  time.Time
	begun snapshot.Uploads
}

func (u *uploader) run(ctx context.Context) {
	for now := range state.TicksWhile(ctx, u.Cluster.Store(), tick, hasBackups) {
		u.step(ctx, now)
	}
}

// step makes a round if one is due. The round ends early if the setup changes.
func (u *uploader) step(ctx context.Context, now time.Time) {
	v := u.Cluster.Store().View()
	if !hasBackups(v) {
		u.next, u.begun = time.Time{}, nil
		return
	}
	if hasNews := u.roundDue.Swap(false); !hasNews && now.Before(u.next) {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- u.round(ctx, v, now) }()
	watch := time.NewTicker(tick)
	defer watch.Stop()
	for {
		select {
		case err := <-done:
			u.next = now.Add(checkImagesEvery)
			if err != nil {
				u.next = now.Add(retryEvery)
			}
			return
		case <-watch.C:
			latest := u.Cluster.Store().View()
			isTakenOver := latest.Cluster().Generation() != v.Cluster().Generation()
			if !hasBackups(latest) || isTakenOver || !isSameSetup(latest.Cluster().Backups, v.Cluster().Backups) {
				cancel()
			}
		}
	}
}

// round makes sure that the store has each image, records the outcomes, and then prunes. Its error only asks for an
// early repetition.
func (u *uploader) round(ctx context.Context, v state.View, now time.Time) error {
	c := v.Cluster()
	wanted := imageList(c.Backups)
	store, err := openOwnImages(ctx, v)
	if err != nil {
		for _, image := range wanted {
			if !c.Backups.NamedImages[image.Names[0]].Stored { // an outage takes nothing from the store
				_ = u.record(ctx, v, image.ID, err, now)
			}
		}
		return err
	}
	if u.begun == nil {
		u.begun = snapshot.Uploads{}
	}
	_, restored := c.Restored()
	listed, hasList := store.NewestNames()
	var errs []error
	for _, image := range wanted {
		var err error
		switch b := c.Backups; {
		case restored, slices.Contains(listed, image.ID):
			err = u.upload(ctx, store, image, restored, now)
		case b.Err != "":
			err = reason.Errorf("no backup names it: %v", b.Reasons.Of(b.Err))
		default:
			continue // its backup is still to come
		}
		errs = append(errs, err, u.record(ctx, v, image.ID, err, now))
	}
	if restored {
		return errors.Join(errs...)
	}
	backupsWork := c.Backups.Err == "" && !c.Backups.Last.IsZero()
	if c.Backups.Images && !hasList && backupsWork {
		u.backupDue.Store(true)
	}
	if errors.Join(errs...) == nil {
		clear(u.begun)
	}
	if err := store.Prune(ctx, u.begun, now); err != nil && ctx.Err() == nil {
		u.Logger.Warn("remove old images from the off-site store", "err", err)
	}
	return errors.Join(errs...)
}

// upload sends what the store lacks of an image. A restored swarm only looks.
func (u *uploader) upload(
	ctx context.Context, store *snapshot.ImageStore, image snapshot.Image, restored bool, now time.Time,
) error {
	stored, whole := store.Find(image.ID)
	switch {
	case whole && restored:
		return nil
	case whole && store.IsInherited(stored):
		return u.adopt(ctx, store, stored, image.Names[0], now)
	case whole:
		return store.Enter(ctx, stored)
	case restored:
		return snapshot.ErrReadOnly
	}
	if stored.Root != "" {
		u.Logger.Warn("the off-site store has lost a part of an image", "image", image.Names[0])
		_ = u.setImage(ctx, u.Cluster.Store().View(), state.BackupImage{ID: image.ID}, now) // the outcome follows
	}
	from, err := u.Images.Open(ctx, image.ID, image.Names[0])
	if err != nil {
		return reason.Errorf("the leader cannot read it: %w", err)
	}
	defer from.Close()
	if err := store.Put(ctx, from, u.begun, now); err != nil {
		return err
	}
	u.Logger.Info("uploaded an image to the off-site store", "image", image.Names[0])
	return nil
}

// adopt gives this generation its own copy of an image that only an earlier one has. It reads that from the store only
// if no node has the image, because providers charge for downloads.
func (u *uploader) adopt(
	ctx context.Context, store *snapshot.ImageStore, image snapshot.Image, name string, now time.Time,
) error {
	from, err := u.Images.Open(ctx, image.ID, name)
	if err != nil {
		from, err = store.Open(image.ID)
	}
	if err != nil {
		return err
	}
	defer from.Close()

	return store.Put(ctx, from, u.begun, now)
}

// record stores the outcome of an image's upload, unless the round was canceled.
func (u *uploader) record(ctx context.Context, v state.View, id string, outcome error, now time.Time) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	failure := reason.FromError(outcome)
	image := state.BackupImage{ID: id, Stored: outcome == nil, Err: failure.String(), Reasons: reason.TableOf(failure)}
	return u.setImage(ctx, v, image, now)
}

func (u *uploader) setImage(ctx context.Context, v state.View, image state.BackupImage, now time.Time) error {
	return u.change(ctx, v.Cluster().Backups, now, func(b *state.Backups) {
		for name, was := range b.NamedImages {
			if was.ID == image.ID {
				b.NamedImages[name] = image
			}
		}
	})
}

// OpenImages opens the images in the backups of a swarm, which must have state.Backups.
func OpenImages(ctx context.Context, c *state.Cluster) (*snapshot.ImageStore, error) {
	store, err := parseStore(c)
	if err != nil {
		return nil, err
	}
	return store.OpenImages(ctx, c.ID)
}

// openOwnImages is OpenImages for changes.
func openOwnImages(ctx context.Context, v state.View) (*snapshot.ImageStore, error) {
	store, err := openOwnStore(ctx, v)
	if err != nil {
		return nil, err
	}
	return store.OpenImages(ctx, v.Cluster().ID)
}
