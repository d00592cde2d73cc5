package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// BackupGaps returns a problem for each volume, directory and image that a recovery from the off-site stores would
// lack. It includes the volumes of services that have opted out, which `status` leaves alone.
func BackupGaps(stats ownapi.Stats) (found []Problem) {
	for _, g := range stats.BackupGaps {
		found = append(found, gapProblem(g, stats.Backups != nil))
	}
	for _, path := range stats.Paths {
		if path.Kind != state.PathDirectory || stats.Backups == nil {
			continue
		}
		p := Problem{
			Severity: Warning, Kind: KindService, Name: path.Service, Topic: "backup " + path.Service + " " + path.Path,
			Text: "has files in the directory " + path.Path + ", which is not in the off-site backup: move them to " +
				"a named volume, or give the service `x-backup: false`",
			Command: "meshswarm service ps " + path.Service,
		}
		if !slices.Contains(found, p) {
			found = append(found, p)
		}
	}
	return found
}

// gapProblems is BackupGaps without what users have decided.
func gapProblems(services []swarm.Service, stats ownapi.Stats) []Problem {
	optedOut := func(name string) bool {
		return slices.ContainsFunc(services, func(s swarm.Service) bool {
			return s.Spec.Name == name && s.Spec.Labels[state.LabelVolumeBackup] == "false"
		})
	}
	stats.BackupGaps = slices.DeleteFunc(slices.Clone(stats.BackupGaps),
		func(g state.BackupGap) bool { return g.Cause == state.GapOptedOut })
	stats.Paths = slices.DeleteFunc(slices.Clone(stats.Paths),
		func(p state.NodePath) bool { return optedOut(p.Service) })
	return BackupGaps(stats)
}

// gapProblem words a gap. hasBackups says that `backup --outside` is set up; otherwise only services have stores.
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
	case state.GapImage:
		name, _, _ := strings.Cut(g.Name, "@")
		p = Problem{Severity: Info, Kind: KindService, ID: g.Name, Name: g.Service, Topic: "backup image"}
		p.Text = fmt.Sprintf("runs image %s, which is neither in the off-site backup nor known to be in a registry: "+
			"push or save it, or build it again after a recovery", name)
		p.Command = "meshswarm image save --output image.tar " + name
	case state.GapFiles:
		p = Problem{Severity: Info, Kind: KindService, ID: g.Service, Name: g.Service, Topic: "backup " + g.Name}
		p.Text = fmt.Sprintf("has project files at %s that are too large for the off-site backup: keep the project, "+
			"and deploy it again after a recovery", g.Name)
		p.Command = "meshswarm service ps " + g.Service
	default:
		p.Severity, p.Text = Info, lacks+" yet: its backup begins when its node is ready and a task has used it"
	}
	if !hasBackups {
		p.Severity = Info
	}
	return p
}
