package health

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// gapProblems reports what belongs in the off-site backup, and is missing. What a rule or the user leaves out is no
// problem. A backup that includes no volumes is one problem, or each new volume would send a notification about the
// same setting.
func gapProblems(stats api.Stats) (found []Problem) {
	var omitted []state.BackupGap
	for _, g := range stats.BackupGaps {
		switch {
		case !g.IsMissing():
		case g.Cause == state.GapStateOnly && stats.Backups != nil:
			omitted = append(omitted, g)
		default:
			found = append(found, gapProblem(api.Gap(g), stats.Backups))
		}
	}

	if len(omitted) > 0 {
		found = append(found, stateOnlyProblem(omitted))
	}
	return found
}

func stateOnlyProblem(omitted []state.BackupGap) Problem {
	const maxNamed = 5

	var names []string
	for _, g := range omitted[:min(len(omitted), maxNamed)] {
		name := g.Name
		if api.Gap(g).IsPath() {
			name = "a path of " + g.Service
		}
		names = append(names, name)
	}

	list := strings.Join(names, ", ")
	if len(omitted) > maxNamed {
		list += fmt.Sprintf(" and %d more", len(omitted)-maxNamed)
	}

	return Problem{
		Severity: Warning, Kind: KindSwarm, Topic: "backup volumes", Command: "meshswarm backup --volumes",
		Text: "has no volumes in its off-site backup, so a recovery would lack " + list + ": include volumes",
		Code: CodeBackupGap,
	}
}

// gapProblem describes a gap that IsMissing. backups is nil if `backup --outside` is not set up, so that only single
// services have off-site stores.
func gapProblem(g api.Gap, backups *state.BackupStatus) Problem {
	p := Problem{Severity: Warning, Kind: KindService, ID: g.Service, Name: g.Service, Code: CodeBackupGap}
	var subject reason.Message

	switch {
	case g.Cause == state.GapImage:
		name, _, _ := strings.Cut(g.Name, "@")
		p.ID, p.Topic = g.Name, "backup image"
		subject = reason.Sprintf("runs image %s, which is", name)
	case g.Cause == state.GapFiles:
		at := cmp.Or(g.Name, g.Target)
		p.Topic = "backup " + at
		subject = reason.Sprintf("has large project files at %s, which are", at)
	case g.IsPath():
		p.Topic = "backup " + g.Node + " " + g.Target
		subject = reason.Sprintf("uses %s, which is", reason.Private(g.Where()))
	default:
		p.Kind, p.Topic = KindVolume, "backup"
		p.ID, p.Name = g.Name, g.Name
		subject = reason.Public("is")
		if g.Node != "" {
			p.Topic += " " + g.Node
			subject = reason.Sprintf("on %s is", g.Node)
		}
	}

	why := reason.Public(g.Why())
	if g.Err != "" {
		why = reason.Private(g.Why())
	}

	advice, command := g.Remedy()
	if backups == nil {
		why = reason.Public("only single services have one")
		advice, command = "back up the whole swarm", "meshswarm backup --outside FILE"
	}

	if backups == nil || g.IsArriving() {
		p.Severity = Info
	}
	p.Command = command
	p.setText(reason.Sprintf("%s not in the off-site backup, because %s; %s", subject, why, advice))
	return p
}
