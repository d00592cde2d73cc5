package snapshot

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"time"
)

// An off-site store also keeps backups of swarms. They are encrypted already, with a key that the store's file lacks.

// maxBackup limits the size of a backup, which is held in memory and sent in one request.
const maxBackup = 1 << 30

// Backup is a backup of a swarm in an off-site store.
type Backup struct {
	// ID is a decimal number that orders the backups of a generation.
	ID string
	// Time is when it was made, by its writer's clock.
	Time time.Time
	// Swarm is equal for the backups of one swarm that have the same key.
	Swarm string
	// Generation is that of its writer: see state.LabelGeneration.
	Generation string

	order, size int64
	dating      dating
}

func (b Backup) dir() string { return owner{b.Swarm, b.Generation}.dir() }

func (b Backup) name() string { return "backups/" + b.dir() + "/" + b.ID }

// Backups returns the backups of all swarms, the swarm with the newest one first. Each swarm's are in the order of
// BackupsOf.
func (o *OffSite) Backups(ctx context.Context) ([]Backup, error) {
	all, err := o.backups(ctx, func(owner) bool { return true })

	newest := map[string]time.Time{}
	for _, b := range slices.Backward(all) {
		newest[b.Swarm] = b.Time
	}
	slices.SortStableFunc(all, func(a, b Backup) int { return newest[b.Swarm].Compare(newest[a.Swarm]) })
	return all, err
}

// BackupsOf returns the backups of one swarm: the latest generation first, and within each the newest first.
func (o *OffSite) BackupsOf(ctx context.Context, swarmID string) ([]Backup, error) {
	swarm := o.swarmDir(swarmID)
	return o.backups(ctx, func(w owner) bool { return w.Swarm == swarm })
}

func (o *OffSite) backups(ctx context.Context, isWanted func(owner) bool) (all []Backup, _ error) {
	sizes, err := o.backend.list(ctx, "backups/")
	if err != nil {
		return nil, err
	}

	times := recordedTimes(sizes)
	for name, size := range sizes {
		w := ownerOfDir(path.Base(path.Dir(name)))
		b := Backup{ID: path.Base(name), Swarm: w.Swarm, Generation: w.Generation, size: size}
		b.order, err = strconv.ParseInt(b.ID, 10, 64)
		if err != nil || b.name() != name || size > maxBackup || !isWanted(w) {
			continue
		}

		b.Time = time.UnixMilli(b.order).UTC()
		if recorded, ok := times[name]; ok {
			b.Time = recorded
			b.dating = byRecord
		}
		all = append(all, b)
	}

	slices.SortFunc(all, func(a, b Backup) int {
		return cmp.Or(cmp.Compare(a.Swarm, b.Swarm), cmp.Compare(b.Generation, a.Generation),
			cmp.Compare(b.order, a.order))
	})
	return all, o.readMissingTimes(ctx, all)
}

// SplitByKey divides backups into those that were made with the store's key, and the others. A swarm gets another
// Swarm with each key, so one backup that opens speaks for all with its Swarm, including damaged ones.
func (o *OffSite) SplitByKey(ctx context.Context, all []Backup) (own, others []Backup, _ error) {
	opens := map[string]bool{}
	for _, b := range all {
		if opens[b.Swarm] {
			continue
		}
		_, err := o.ReadBackup(ctx, b)
		if err != nil && !errors.Is(err, errUnreadableBackup) && !errors.Is(err, fs.ErrNotExist) {
			return nil, nil, err
		}
		opens[b.Swarm] = err == nil
	}
	for _, b := range all {
		if opens[b.Swarm] {
			own = append(own, b)
		} else {
			others = append(others, b)
		}
	}
	return own, others, nil
}

var errUnreadableBackup = errors.New("is damaged, or belongs to a store file with another key")

// ReadBackup returns the content of a backup.
func (o *OffSite) ReadBackup(ctx context.Context, b Backup) ([]byte, error) {
	stored, err := o.backend.get(ctx, b.name(), 0, b.size)
	if err != nil {
		return nil, err
	}
	data := o.sealer.open(stored, b.name())
	if len(data) == 0 {
		return nil, fmt.Errorf("backup %s %w", b.ID, errUnreadableBackup)
	}
	return data, nil
}

func (o *OffSite) swarmDir(swarmID string) string {
	return hex.EncodeToString(o.derive("swarm "+swarmID, 16))
}

// PutBackup stores a backup of a swarm as its newest, and removes those that are no longer kept.
func (o *OffSite) PutBackup(ctx context.Context, swarmID string, now time.Time, data []byte) error {
	return o.putBackup(ctx, swarmID, now, data, nil, "")
}

// PutBackupWithImages is PutBackup for a backup that names images, of which only Names and ID are set. It shares those
// that earlier backups have. ImageStore.Put adds the others, and until then the last backup that has all of its images
// stays.
func (o *OffSite) PutBackupWithImages(
	ctx context.Context, swarmID string, now time.Time, data []byte, images []Image,
) error {
	earlier, err := o.OpenImages(ctx, swarmID)
	if err != nil {
		return err
	}
	list := make([]Image, len(images))
	for i, image := range images {
		list[i], _ = earlier.Find(image.ID)
		list[i].Names = image.Names
	}
	spared := ""
	if !earlier.hasAll(list) {
		spared = earlier.lastComplete()
	}
	return o.putBackup(ctx, swarmID, now, data, list, spared)
}

// putBackup writes a list of images unless it is nil. The backup with the ID spared does not expire.
func (o *OffSite) putBackup(
	ctx context.Context, swarmID string, now time.Time, data []byte, images []Image, spared string,
) error {
	if len(data) > maxBackup-1024 {
		return fmt.Errorf("the backup is larger than %d MiB", maxBackup>>20)
	}

	writer := owner{o.swarmDir(swarmID), o.owner.Generation}
	older, err := o.backups(ctx, func(w owner) bool { return w == writer })
	if err != nil {
		return err
	}

	b := Backup{Swarm: writer.Swarm, Generation: writer.Generation, Time: now, order: now.UnixMilli()}
	if len(older) > 0 && b.order <= older[0].order { // this clock is behind, or an earlier one was ahead
		b.order = older[0].order + 1
		b.dating = byRecord
	}
	b.ID = strconv.FormatInt(b.order, 10)

	if images != nil {
		if err := o.putImageList(ctx, b.imageList(), images); err != nil {
			return err
		}
	}
	if err := o.backend.put(ctx, b.name(), o.sealer.seal(nil, data, b.name())); err != nil {
		return err
	}
	if b.dating == byRecord {
		if err := o.recordTime(ctx, b); err != nil {
			return err
		}
	}

	retained := retainedBackups(append([]Backup{b}, older...), now)
	retained[spared] = true
	return o.pruneBackups(ctx, older, retained)
}

// pruneBackups removes the backups that are not retained, and spares later listings from reading the others.
func (o *OffSite) pruneBackups(ctx context.Context, all []Backup, retained map[string]bool) (err error) {
	for _, b := range all {
		switch {
		case !retained[b.ID]:
			err = o.removeBackup(ctx, b)
		case b.dating == byHeader:
			err = o.recordTime(ctx, b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (o *OffSite) removeBackup(ctx context.Context, b Backup) error {
	err := o.backend.remove(ctx, b.name())
	if err == nil && b.dating == byRecord {
		err = o.backend.remove(ctx, b.timeName())
	}
	return err
}
