package imageupkeep

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// findTime limits how long a backup waits for the managers to say which images some tags mean.
const findTime = 3 * time.Second

// imageUse is an image that no registry has, with the gap that it leaves in a backup that lacks it.
type imageUse struct {
	name string
	gap  state.BackupGap
}

// backupsOf returns the swarm's setup of backups, which is empty if it has none.
func backupsOf(v state.View) *state.Backups {
	if c := v.Cluster(); c != nil && c.Backups != nil {
		return c.Backups
	}
	return &state.Backups{}
}

// ownImages returns the images with project files, and those images of services and hooks that no registry has.
// unpublished is asked about the images whose records do not tell.
func ownImages(v state.View, unpublished func(names []string) []string) (uses []imageUse) {
	users := map[string]string{} // a service's name, by image
	for _, s := range v.Services() {
		if imageOf(&s.Spec.TaskTemplate) == "" || s.PendingDelete {
			continue
		}
		names := []string{imageOf(&s.Spec.TaskTemplate)}
		for _, h := range state.PreStartHooks(&s.Spec) {
			names = append(names, cmp.Or(imagecopy.Name(h.Image), names[0]))
		}
		for _, name := range names {
			users[name] = cmp.Or(users[name], s.Spec.Name)
		}
		for _, r := range s.Spec.TaskTemplate.ContainerSpec.Secrets {
			if secret := v.Secret(r.SecretID); secret != nil && secret.Spec.Labels[projectfiles.LabelImage] != "" {
				gap := state.BackupGap{Cause: state.GapFiles, Name: r.SecretName, Service: s.Spec.Name}
				if r.File != nil {
					gap.Name, gap.Target = r.File.Name, r.File.Name
				}
				uses = append(uses, imageUse{secret.Spec.Labels[projectfiles.LabelImage], gap})
			}
		}
	}
	var names, unsure []string
	for _, name := range slices.Sorted(maps.Keys(users)) {
		_, isNamed := backupsOf(v).NamedImages[name] // it stays so while the nodes that have it are away
		switch record := v.ServiceImage(name); {
		case record.InRegistry(name):
		case record.OnlyInSwarm(name), isNamed:
			names = append(names, name)
		default:
			unsure = append(unsure, name)
		}
	}
	names = append(names, unpublished(unsure)...)
	slices.Sort(names)
	for _, name := range names {
		uses = append(uses, imageUse{name, state.BackupGap{Cause: state.GapImage, Name: name, Service: users[name]}})
	}
	return uses
}

func (u *Upkeep) ownImages(ctx context.Context, v state.View) []imageUse {
	pullable := func(_ context.Context, name string) bool { return isPullable(v, name) }
	return ownImages(v, func(names []string) []string { return u.unpublished.Among(ctx, names, pullable, time.Now()) })
}

// BackupGaps returns the images that a recovery from an off-site backup would lack. It returns nil if the swarm has no
// off-site backups.
func (u *Upkeep) BackupGaps(v state.View) []state.BackupGap {
	if !control.HasOffSiteBackups(v) {
		return nil
	}
	return imageGaps(backupsOf(v), u.ownImages(context.Background(), v))
}

func imageGaps(b *state.Backups, uses []imageUse) (gaps []state.BackupGap) {
	for _, use := range uses {
		if named := b.NamedImages[use.name]; !named.Stored {
			gap := use.gap
			gap.Pending, gap.Err, gap.Reasons = b.Images, named.Err, named.Reasons
			gaps = append(gaps, gap)
		}
	}
	return gaps
}

// ToBackUp implements keeper.Images.
func (u *Upkeep) ToBackUp(ctx context.Context, v state.View) map[string]string {
	uses := u.ownImages(ctx, v)
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()
	ids := map[string]string{}
	for _, use := range uses {
		id, isExact := knownID(v, use)
		if !isExact {
			if found, err := u.exchange.Find(ctx, use.name); err == nil && (ctx.Err() == nil || id == "") {
				id = found.ID
			}
		}
		if id != "" {
			ids[use.name] = id
		}
	}
	return ids
}

// knownID returns the ID that the store has for an image, or "". It is not exact if a tag may have moved in an engine.
func knownID(v state.View, use imageUse) (id string, isExact bool) {
	digest, record := imagecopy.DigestOf(use.name), v.Image(use.name)
	switch {
	case use.gap.Cause == state.GapFiles:
		return digest, true
	case record.OnlyInSwarm(use.name):
		return record.ID, digest != "" || imagename.IsUnique(use.name, record.ID)
	}
	id = backupsOf(v).NamedImages[use.name].ID
	return id, id != "" && digest != ""
}

// Open implements keeper.Images.
func (u *Upkeep) Open(ctx context.Context, id, name string) (*snapshot.ImageReader, error) {
	return u.exchange.Open(ctx, id, name)
}

// BackupID implements imagecopy.Config.BackupID.
func (u *Upkeep) BackupID(name string) string {
	if v, isManager := u.view(); isManager {
		return backupsOf(v).NamedImages[name].ID
	}
	return ""
}

// OpenOffSite implements imagecopy.Config.OffSite.
func (u *Upkeep) OpenOffSite(ctx context.Context, id string) (*snapshot.ImageReader, error) {
	v, isManager := u.view()
	if !isManager || !mayRestoreImage(v, id) {
		return nil, snapshot.ErrNoImage
	}
	store, err := keeper.OpenImages(ctx, v.Cluster())
	if err != nil {
		return nil, err
	}
	return store.Open(id)
}

// mayRestoreImage reports whether nodes may get an image from the backups: a service or a rollback needs it, and no
// registry has it. So the backups give a node nothing that other nodes would not have kept for it.
func mayRestoreImage(v state.View, id string) bool {
	b := backupsOf(v)
	if b.Store == nil {
		return false
	}
	for _, named := range b.NamedImages {
		if named.ID == id {
			return true
		}
	}
	if slices.ContainsFunc(filesImages(v), func(name string) bool { return imagecopy.DigestOf(name) == id }) {
		return b.Images
	}
	return b.Images && slices.ContainsFunc(control.ImagesInUse(v), func(name string) bool {
		record := v.Image(name)
		return record.OnlyInSwarm(name) && record.ID == id
	})
}
