package health

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/docker/docker/api/types/swarm"
	"github.com/fvbommel/sortorder"

	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The severities of problems, the worst first.
const (
	// Error is something that does not run, and needs the user's help.
	Error = "error"
	// Warning is something that runs, but is at risk or not as requested.
	Warning = "warning"
	// Info is something that is in progress, was asked for, or may be no fault of the swarm or a service.
	Info = "info"
)

// What a problem can be about, in the order in which one causes the other.
const (
	KindSwarm   = "swarm"
	KindNode    = "node"
	KindService = "service"
)

// Problem is one thing that needs attention.
type Problem struct {
	Severity string
	// Kind, ID and Name are the object's. The swarm has neither ID nor name.
	Kind, ID, Name string
	// Text is one line that follows the name. It has no control characters, whatever nodes and tasks have reported.
	Text string
	// Command explains the problem.
	Command string
	// Code says what is wrong, for programs.
	Code Code
	// Topic tells apart the problems of an object that begin and end independently. Problems with the same topic are
	// stages of the same trouble: failing tasks are missing in one moment, and replaced in the next. A long-lasting
	// problem needs its own topic, or notifications would mistake later problems for it.
	Topic string `json:"-"`
	// outline is Text without private details. A problem needs it only if it depends on fields that the allowlist
	// hides, because Public then cannot find it again.
	outline string
}

// setText sets Text and outline.
func (p *Problem) setText(m reason.Message) { p.Text, p.outline = m.String(), reason.Shown(m) }

// Key identifies a problem for as long as it lasts, while its severity, text and command change.
func (p Problem) Key() string {
	sum := sha256.Sum256([]byte(p.Kind + "\n" + p.ID + "\n" + p.Topic))
	return hex.EncodeToString(sum[:8])
}

const noLeaderUntil = "has no leader that this manager can reach: running tasks continue, but nothing is changed or " +
	"replaced until more than half of the managers "

// NoLeader is the problem of a swarm whose managers cannot list anything. Leaderless also names the cause.
func NoLeader() Problem {
	return Problem{
		Severity: Error, Kind: KindSwarm, Topic: "leader", Command: "meshswarm doctor", Code: CodeNoLeader,
		Text: noLeaderUntil + "run, and answer each other in time",
	}
}

// Problems returns the swarm's problems, the worst first.
func (s Swarm) Problems(now time.Time) []Problem {
	nodes, services, tasks, stats := s.Nodes, s.Services, s.Tasks, withoutFollowedAdvice(s.Stats)
	found := slices.Concat(managerProblems(nodes), metricsProblems(stats))
	names, described := map[string]int{}, map[string]*swarm.NodeDescription{}
	for _, n := range nodes {
		names[n.Description.Hostname]++
		described[n.ID] = &n.Description
	}
	for _, n := range nodes {
		found = append(found, nodeProblems(n, names, tasks)...)
	}
	byService := make(map[string][]*swarm.Task, len(services))
	for i := range tasks {
		byService[tasks[i].ServiceID] = append(byService[tasks[i].ServiceID], &tasks[i])
	}
	for i := range services {
		id := services[i].ID
		found = append(found, serviceProblems(&s, &services[i], byService[id], now)...)
		found = append(found, optionProblems(&services[i], byService[id], described)...)
	}
	found = append(found, volumeProblems(nodes, services, stats)...)
	found = append(found, webPortProblems(nodes, stats.ClosedWebPorts)...)
	found = append(found, balancerProblems(nodes, stats.Nodes)...)
	found = append(found, keyProblems(nodes, services)...)
	found = append(found, copyProblems(nodes, stats.VolumeSets, now)...)
	found = append(found, copylessProblems(services, stats, now)...)
	found = append(found, pathProblems(nodes, services, byService, stats.Paths)...)
	found = append(found, diskProblems(nodes, stats)...)
	found = append(found, shortageProblems(nodes, stats)...)
	found = append(found, overloadProblems(nodes, stats.Nodes)...)
	found = append(found, budgetProblems(nodes, services, stats.Nodes)...)
	found = append(found, machineProblems(nodes, services, stats.Nodes)...)
	found = append(found, ownerProblems(stats)...)
	found = append(found, backupProblems(nodes, stats, now)...)
	found = append(found, rehearsalProblems(stats.Verification, now)...)
	found = append(found, gapProblems(stats)...)
	found = append(found, deployProblems(stats)...)
	found = append(found, overlapProblems(stats)...)
	found = append(found, refusalProblems(services, byService, stats.Traffic, now)...)
	found = append(found, failingSiteProblems(services, stats.Sites, byService, brokenServices(found), now)...)
	found = append(found, limitedProxyProblems(services, stats.Sites)...)
	found = append(found, imageProblems(nodes, stats)...)
	found = append(found, loginProblems(services, stats.RefusedLogins)...)
	found = append(found, openSiteProblems(stats.OpenSites)...)
	found = append(found, openPortProblems(stats.OpenPorts)...)
	found = append(found, certificateProblems(stats.TroubledSites, now)...)
	found = append(found, recordProblems(stats.TroubledRecords)...)
	found = append(found, webhookProblems(stats)...)
	found = append(found, expiryProblems(stats.ExpiringUsers, now)...)
	found = append(found, discardProblems(nodes, stats.Discards)...)
	found = append(found, clockProblems(nodes, stats.Nodes)...)
	found = append(found, bootProblems(nodes, stats.Nodes)...)
	found = append(found, logProblems(nodes, stats.Nodes)...)
	found = append(found, shutdownProblems(nodes, stats)...)
	found = append(found, graceProblems(nodes, services, byService, stats.Nodes)...)
	found = append(found, rebootProblems(nodes)...)
	found = append(found, damageProblems(nodes)...)
	found = append(found, lossProblems(stats.LostChanges)...)
	found = append(found, sleepProblems(services, stats.Sleepers)...)
	if stats.OnHold {
		found = withHold(found, byService)
	}
	found = withoutStopped(found, services)
	for i := range found {
		p := &found[i]
		p.Name = OneLine(p.Name)
		p.Text = OneLine(imagename.Plain(p.Text))
		p.outline = OneLine(imagename.Plain(p.outline))
		p.Command = OneLine(p.Command)
	}
	severities := []string{Error, Warning, Info}
	kinds := []string{KindSwarm, KindNode, KindVolume, KindService, KindSite}
	slices.SortStableFunc(found, func(a, b Problem) int {
		return cmp.Or(
			slices.Index(severities, a.Severity)-slices.Index(severities, b.Severity),
			slices.Index(kinds, a.Kind)-slices.Index(kinds, b.Kind),
			naturalCompare(a.Name, b.Name))
	})
	return found
}

func naturalCompare(a, b string) int {
	switch {
	case sortorder.NaturalLess(a, b):
		return -1
	case sortorder.NaturalLess(b, a):
		return 1
	}
	return 0
}

// OneLine replaces each run of white space and control characters with a space.
func OneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool {
		return unicode.IsSpace(r) || !unicode.IsPrint(r)
	}), " ")
}

// because appends a reason, if there is one.
func because(text, reason string) string {
	if reason == "" {
		return text
	}
	return text + ": " + reason
}
