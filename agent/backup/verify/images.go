package verify

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// checkImages reads all layers of the images that the backup names.
func (r *run) checkImages(ctx context.Context, p *api.Part) {
	images, err := r.store.Images(ctx, r.backup)
	r.stopIfBusy(err)
	if err != nil {
		fail(p, remedyState, "%v", err)
		return
	}
	p.ID, p.Time = r.backup.ID, r.backup.Time
	counted := map[string]bool{}
	for i, err := range r.store.CheckImages(ctx, r.backup, images) {
		for _, l := range images[i].Layers {
			if !counted[l.Digest] {
				counted[l.Digest] = true
				p.Bytes += l.Size
			}
		}
		r.stopIfBusy(err)
		remedy := remedyStore
		switch {
		case err == nil:
			continue
		case errors.Is(err, snapshot.ErrNotUploaded):
			remedy = "wait for the upload, about which `meshswarm status` warns if it fails"
		case errors.Is(err, snapshot.ErrDamaged), errors.Is(err, fs.ErrNotExist):
			remedy = remedyImage
		}
		fail(p, remedy, "image %s: %v", strings.Join(images[i].Names, ", "), err)
	}
}

// namedImages returns the images that the backups of a state should have.
func namedImages(v state.View) map[string]state.BackupImage {
	if b := v.Cluster().Backups; b != nil {
		return b.NamedImages
	}
	return nil
}

// unsavedImages returns the built images and the large project paths of services that the backup does not name.
func (r *run) unsavedImages() (gaps []state.BackupGap) {
	saved := namedImages(r.saved)
	b := r.saved.Cluster().Backups

	add := func(cause state.GapCause, name, service string) {
		g := state.BackupGap{Cause: cause, Name: name, Service: service, Pending: b != nil && b.Images}
		if !slices.ContainsFunc(gaps, func(other state.BackupGap) bool { return isSameData(g, other) }) {
			gaps = append(gaps, g)
		}
	}

	for _, s := range r.saved.Services() {
		c := s.Spec.TaskTemplate.ContainerSpec
		if c == nil || s.PendingDelete {
			continue
		}
		if saved[c.Image].ID == "" && r.saved.ServiceImage(c.Image).OnlyInSwarm(c.Image) {
			add(state.GapImage, c.Image, s.Spec.Name)
		}
		for _, ref := range c.Secrets {
			secret := r.saved.Secret(ref.SecretID)
			if secret == nil {
				continue
			}
			if image := secret.Spec.Labels[projectfiles.LabelImage]; image != "" && saved[image].ID == "" {
				add(state.GapFiles, ref.File.Name, s.Spec.Name)
			}
		}
	}

	return gaps
}
