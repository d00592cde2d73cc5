package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/internal/control"
	"github.com/meshswarm/meshswarm/internal/checkout"
	"github.com/meshswarm/meshswarm/raft/state"
)

// backupGaps returns what a recovery from an off-site backup would lack: the images of services that no registry has,
// and project files that are stored in images. It returns nil if the swarm has no off-site backups.
func (u *imageUpkeep) backupGaps(v state.View) (gaps []state.BackupGap) {
	if !control.HasOffSiteBackups(v) {
		return nil
	}
	users := map[string]*state.Service{} // by image
	for _, s := range v.Services() {
		name := imageOf(&s.Spec.TaskTemplate)
		if name == "" || s.PendingDelete {
			continue
		}
		if users[name] == nil || s.RegistryAuth != "" {
			users[name] = s
		}
		for _, r := range s.Spec.TaskTemplate.ContainerSpec.Secrets {
			if secret := v.Secret(r.SecretID); secret != nil && secret.Spec.Labels[checkout.LabelImage] != "" {
				gaps = append(gaps, state.BackupGap{Cause: state.GapFiles, Name: r.File.Name, Service: s.Spec.Name})
			}
		}
	}
	pullable := func(ctx context.Context, name string) bool {
		_, err := u.engine.DistributionInspect(ctx, name, users[name].RegistryAuth)
		return err == nil
	}
	names := slices.Collect(maps.Keys(users))
	for _, name := range u.unpublished.Among(context.Background(), names, pullable, time.Now()) {
		gaps = append(gaps, state.BackupGap{Cause: state.GapImage, Name: name, Service: users[name].Spec.Name})
	}
	return gaps
}
