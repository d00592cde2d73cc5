package snapshot

import (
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

// keepBackups is their retention: a mistake may be noticed only after further backups.
var keepBackups = Keep{Last: 5, Daily: 7}

// maxBackup limits the size of a backup, which is held in memory and sent in one request.
const maxBackup = 1 << 30

// Backup is a backup of a swarm in an off-site store.
type Backup struct {
	// ID is the millisecond of Time, as a decimal number.
	ID   string
	Time time.Time
	// Swarm is equal for the backups of one swarm that have the same key.
	Swarm string
	size  int64
}

func (b Backup) name() string { return "backups/" + b.Swarm + "/" + b.ID }

// Backups returns the backups of all swarms, the newest first.
func (o *OffSite) Backups(ctx context.Context) ([]Backup, error) { return o.backups(ctx, "backups/") }

func (o *OffSite) backups(ctx context.Context, prefix string) (all []Backup, _ error) {
	sizes, err := o.backend.list(ctx, prefix)
	for name, size := range sizes {
		b := Backup{ID: path.Base(name), Swarm: path.Base(path.Dir(name)), size: size}
		if ms, err := strconv.ParseInt(b.ID, 10, 64); err == nil && b.name() == name && size <= maxBackup {
			b.Time = time.UnixMilli(ms).UTC()
			all = append(all, b)
		}
	}
	slices.SortFunc(all, func(a, b Backup) int { return b.Time.Compare(a.Time) })
	return all, err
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
	b := Backup{Swarm: o.swarmDir(swarmID), Time: now}
	older, err := o.backups(ctx, "backups/"+b.Swarm+"/")
	if err != nil {
		return err
	}
	if len(older) > 0 && b.Time.UnixMilli() <= older[0].Time.UnixMilli() { // another leader's clock was ahead
		b.Time = older[0].Time.Add(time.Millisecond)
	}
	b.ID = strconv.FormatInt(b.Time.UnixMilli(), 10)
	if images != nil {
		if err := o.putImageList(ctx, b.imageList(), images); err != nil {
			return err
		}
	}
	if err := o.backend.put(ctx, b.name(), o.sealer.seal(nil, data, b.name())); err != nil {
		return err
	}
	headers := []Header{{ID: b.ID, Time: b.Time}}
	for _, x := range older {
		headers = append(headers, Header{ID: x.ID, Time: x.Time})
	}
	retained := keepBackups.retained(headers, now)
	for _, x := range older {
		if !retained[x.ID] && x.ID != spared {
			if err := o.backend.remove(ctx, x.name()); err != nil {
				return err
			}
		}
	}
	return nil
}
