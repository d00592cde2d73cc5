package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// slowWrite is the time of a synced write, in seconds, from which a manager's disk is a problem. A vote takes
	// several writes, and should fit into the election timeout.
	slowWrite = 0.4
	// manyElections is more than the loss of a leader or two explains.
	manyElections = 5
)

// ElectionRemedy says what to do about managers that run, but cannot elect or keep a leader.
const ElectionRemedy = "give the managers faster disks or more processor time, and check the network between them"

// overloadProblems finds starved nodes, managers with slow disks, and repeated elections.
func overloadProblems(nodes []swarm.Node, stats []api.NodeStats) (found []Problem) {
	isManager := map[string]bool{}
	for _, n := range nodes {
		isManager[n.ID] = n.ManagerStatus != nil
	}
	var elections []int
	for _, n := range stats {
		for _, p := range paceProblems(n.ID, n.Pace) {
			p.Name = nodeWarning(nodes, n.ID, p.Code, p.Topic).Name
			p.Command = "meshswarm node ps " + nodeWord(nodes, p)
			found = append(found, p)
		}
		if n.Reporting && isManager[n.ID] {
			elections = append(elections, n.Pace.Elections)
		}
	}
	// A manager counts from its own start, so the minimum leaves out the elections that restarts and upgrades cause.
	if len(elections) > 0 && slices.Min(elections) >= manyElections {
		found = append(found, Problem{
			Severity: Warning, Kind: KindSwarm, Topic: "elections", Command: "meshswarm doctor network",
			Text: fmt.Sprintf("has had %d elections in five minutes, because its managers answer each other too "+
				"late, and changes wait during each: %s", slices.Min(elections), ElectionRemedy),
			Code: CodeElections,
		})
	}
	return found
}

// paceProblems returns the problems of a node that does not keep up, without their names and commands.
func paceProblems(id string, pace api.Pace) (found []Problem) {
	add := func(code Code, topic, text string) {
		found = append(found, Problem{Severity: Warning, Kind: KindNode, ID: id, Code: code, Topic: topic, Text: text})
	}
	if pace.Starved {
		add(CodeProcessor, "processor", "is short of processor time, so its tasks are slow, and unhealthy ones are "+
			"replaced later: move tasks to other nodes, add processors, or check whether its provider or a CPU quota "+
			"throttles it")
	}
	if pace.RaftWrite >= slowWrite {
		add(CodeSlowDisk, "slow disk", fmt.Sprintf("is a manager with a slow disk: a write takes %.1f s, which delays "+
			"changes and elections; move tasks that write a lot to other nodes, give it a faster disk, or make "+
			"another node a manager instead", pace.RaftWrite))
	}
	return found
}

// MajorityRuns reports whether enough managers answer to elect a leader.
func MajorityRuns(managers []api.ManagerProbe) bool { return answering(managers) > len(managers)/2 }

func answering(managers []api.ManagerProbe) (count int) {
	for _, m := range managers {
		if m.Answers {
			count++
		}
	}
	return count
}

// OldManagersRemedy is the next step after OldManagers.
const OldManagersRemedy = "run `meshswarm down` there, and start them with this version"

// OldManagers describes the managers that are too old to vote, or returns "" if there are none.
func OldManagers(managers []api.ManagerProbe) string {
	var addrs []string
	for _, m := range managers {
		if m.OldAt != "" {
			addrs = append(addrs, OneLine(m.OldAt))
		}
	}
	if len(addrs) == 0 {
		return ""
	}
	return fmt.Sprintf("has managers whose versions differ: those from before meshswarm %s (%s) cannot vote "+
		"together with this one", state.OldestRelease, strings.Join(addrs, ", "))
}

// Leaderless returns NoLeader with its cause, followed by the managers' own problems. managers is empty if they could
// not be asked.
func Leaderless(managers []api.ManagerProbe) []Problem {
	leader := NoLeader()
	switch {
	case MajorityRuns(managers):
		leader.Text = fmt.Sprintf("has no working leader, although %d of %d managers run: running tasks continue, "+
			"but nothing is changed or replaced until an election succeeds; if this lasts, %s",
			answering(managers), len(managers), ElectionRemedy)
	case len(managers) > 0:
		leader.Text = noLeaderUntil + "are back"
	}
	found := []Problem{leader}
	if text := OldManagers(managers); text != "" {
		found = append(found, Problem{
			Severity: Error, Kind: KindSwarm, Topic: "versions", Text: text + ": " + OldManagersRemedy,
			Command: leader.Command, Code: CodeNoLeader,
		})
	}
	for _, m := range managers {
		for _, p := range paceProblems(m.ID, m.Pace) {
			p.Name, p.Command = OneLine(cmp.Or(m.Hostname, m.ID)), leader.Command
			found = append(found, p)
		}
	}
	return found
}
