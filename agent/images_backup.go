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
		if users[name] == nil {
			users[name] = s
		}
		for _, r := range s.Spec.TaskTemplate.ContainerSpec.Secrets {
			if secret := v.Secret(r.SecretID); secret != nil && secret.Spec.Labels[checkout.LabelImage] != "" {
				gaps = append(gaps, state.BackupGap{Cause: state.GapFiles, Name: r.File.Name, Service: s.Spec.Name})
			}
		}
	}
	var names, unsure []string
	for _, name := range slices.Sorted(maps.Keys(users)) {
		switch record := v.ServiceImage(name); {
		case record.OnlyInSwarm(name):
			names = append(names, name)
		case !record.InRegistry(name):
			unsure = append(unsure, name)
		}
	}
	pullable := func(_ context.Context, name string) bool { return isPullable(v, name) }
	names = append(names, u.unpublished.Among(context.Background(), unsure, pullable, time.Now())...)
	slices.Sort(names)
	for _, name := range names {
		gaps = append(gaps, state.BackupGap{Cause: state.GapImage, Name: name, Service: users[name].Spec.Name})
	}
	return gaps
}
