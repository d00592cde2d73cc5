package health

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// BackupGaps returns a problem for each volume, bind mount and image that a recovery from the off-site stores would
// lack. It includes the volumes of services that have opted out, which `status` leaves alone.
func BackupGaps(services []swarm.Service, stats ownapi.Stats) (found []Problem) {
	for _, g := range stats.BackupGaps {
		found = append(found, gapProblem(g, stats.Backups != nil))
	}
	for i := range services {
		if stats.Backups != nil {
			found = append(found, bindGaps(&services[i], stats.Paths)...)
			found = append(found, readOnlyBindGaps(&services[i])...)
		}
	}
	return found
}

// gapProblems is BackupGaps without the volumes of services that have opted out of backups. A backup that includes no
// volumes is one problem, or each new volume would send a notification about the same setting.
func gapProblems(services []swarm.Service, stats ownapi.Stats) []Problem {
	var gaps []state.BackupGap
	var omitted []string
	for _, g := range stats.BackupGaps {
		if g.Cause == state.GapStateOnly && stats.Backups != nil {
			omitted = append(omitted, g.Name)
		} else if g.Cause != state.GapOptedOut {
			gaps = append(gaps, g)
		}
	}
	stats.BackupGaps = gaps
	found := BackupGaps(services, stats)
	if len(omitted) == 0 {
		return found
	}
	const maxNamed = 5
	names := strings.Join(omitted[:min(len(omitted), maxNamed)], ", ")
	if len(omitted) > maxNamed {
		names += fmt.Sprintf(" and %d more", len(omitted)-maxNamed)
	}
	return append(found, Problem{
		Severity: Warning, Kind: KindSwarm, Topic: "backup volumes", Command: "meshswarm backup --volumes",
		Text: "has no volumes in its off-site backup, so a recovery would lack " + names +
			": include the volumes of all stacks",
	})
}

// systemPath matches the sources of bind mounts that belong to the machine, and hold no data of a service.
var systemPath = regexp.MustCompile(`^/((dev|proc|sys|run|var/run|tmp/\.X11-unix)(/.*)?|etc/(localtime|timezone))?$`)

// bindGaps returns a problem for each writable bind mount of a service, which backups do not cover. It is a warning
// only for a directory that the swarm has created, where the files are known to be the service's own.
func bindGaps(s *swarm.Service, paths []state.NodePath) (found []Problem) {
	if s.Spec.Labels[state.LabelVolumeBackup] == "false" || s.Spec.Labels[state.LabelSharedBinds] == "true" {
		return nil
	}
	for _, m := range state.WritableMounts(&s.Spec.TaskTemplate) {
		source := path.Clean(m.Source)
		if m.Type != mount.TypeBind || systemPath.MatchString(source) {
			continue
		}
		p := Problem{
			Severity: Info, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Topic: "backup " + m.Target,
			Text: "can write to the bind mount " + source + ", which is not in the off-site backup, so a " +
				"recovery would wait for that path: keep its data in a named volume, or give the mount of a " +
				"project's path `x-mount: copy`",
			Command: "meshswarm service ps " + s.Spec.Name,
		}
		isCreated := func(at state.NodePath) bool { return at.Kind == state.PathDirectory && at.Path == source }
		if slices.ContainsFunc(paths, isCreated) {
			p.Severity = Warning
		}
		found = append(found, p)
	}
	return found
}

// installedPath matches the sources of read-only bind mounts that a new machine has of its own.
var installedPath = regexp.MustCompile(`^/(boot|etc|lib|lib64|usr|var/lib/(containers|docker)|var/log)(/.*)?$`)

// readOnlyBindGaps returns one problem for the read-only bind mounts of a stack's service. A deploy on a node leaves
// the project's paths as such mounts, so a recovery would need the checkout.
func readOnlyBindGaps(s *swarm.Service) []Problem {
	labels, container := s.Spec.Labels, s.Spec.TaskTemplate.ContainerSpec
	if container == nil || !state.WantsBackup(labels) || labels[state.LabelSharedBinds] == "true" {
		return nil
	}
	var sources []string
	for _, m := range container.Mounts {
		source := path.Clean(m.Source)
		isMachines := systemPath.MatchString(source) || installedPath.MatchString(source) || path.Ext(source) == ".sock"
		if m.Type == mount.TypeBind && m.ReadOnly && !isMachines {
			sources = append(sources, source)
		}
	}
	if len(sources) == 0 {
		return nil
	}
	return []Problem{{
		Severity: Info, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Topic: "backup read-only binds",
		Text: "reads files on its node that are not in the off-site backup (" + strings.Join(sources, ", ") +
			"), so a recovery would wait for them: to include a path, give its mount `x-mount: send` and deploy again",
		Command: "meshswarm service inspect --pretty " + s.Spec.Name,
	}}
}

// gapProblem describes a gap in the backups. hasBackups says that `backup --outside` is set up; otherwise only single
// services have off-site stores.
func gapProblem(g state.BackupGap, hasBackups bool) Problem {
	const lacks, giveUp = "is not in the off-site backup", "; `x-backup: false` ends this warning"
	p := Problem{Severity: Warning, Kind: KindVolume, ID: g.Name, Name: g.Name, Topic: "backup"}
	p.Command = "meshswarm volume inspect " + g.Name
	switch g.Cause {
	case state.GapStateOnly:
		p.Text, p.Command = lacks+", so a recovery would lack it: include the volumes of all stacks",
			"meshswarm backup --volumes"
		if !hasBackups {
			p.Command = "meshswarm backup --outside FILE"
		}
	case state.GapNoStack:
		p.Text = fmt.Sprintf("%s, because service %s is in no stack: include it, or set the label to false", lacks,
			g.Service)
		p.Command = "meshswarm service update --label-add " + state.LabelVolumeBackup + "=true " + g.Service
	case state.GapOptedOut:
		p.Severity, p.Text = Info, fmt.Sprintf("%s, because service %s has `x-backup: false`", lacks, g.Service)
	case state.GapPerNode:
		p.Text = fmt.Sprintf("%s, because service %s can have its own volume of that name on each node: use one "+
			"volume for each replica (NAME-{{.Task.Slot}}), or save it with `meshswarm volume export`%s", lacks,
			g.Service, giveUp)
	case state.GapMayBeLost:
		p.Text = fmt.Sprintf("%s, because service %s may start elsewhere with an empty volume: remove its label %s%s",
			lacks, g.Service, state.LabelVolumeWait, giveUp)
	case state.GapImage, state.GapFiles:
		return imageGapProblem(g, hasBackups)
	default:
		p.Severity, p.Text = Info, lacks+" yet: its backup begins when its node is ready and a task has used it"
	}
	if !hasBackups {
		p.Severity = Info
	}
	return p
}

// imageGapProblem is gapProblem for an image, or for project files that are in one.
func imageGapProblem(g state.BackupGap, hasBackups bool) Problem {
	name, _, _ := strings.Cut(g.Name, "@")
	p := Problem{Severity: Info, Kind: KindService, ID: g.Name, Name: g.Service, Topic: "backup image"}
	p.Text = "runs image " + name + ", which is not known to be in a registry, and not in the off-site backup"
	if g.Cause == state.GapFiles {
		p.ID, p.Topic = g.Service, "backup "+g.Name
		p.Text = "has large project files at " + g.Name + ", which are not in the off-site backup"
	}
	p.Command = "meshswarm backup --images"
	switch {
	case g.Err != "":
		p.Severity, p.Text = Warning, p.Text+", because the upload fails: "+g.Err
	case g.Pending:
		p.Text, p.Command = p.Text+" yet: the upload has not ended", "meshswarm status"
	case hasBackups:
		p.Text += ": include images"
	default:
		p.Text, p.Command = p.Text+": back up the whole swarm", "meshswarm backup --outside FILE"
	}
	return p
}
