package health

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/reason"
)

// managerProblems warns if the managers would lose their quorum with the next failure.
func managerProblems(nodes []swarm.Node) []Problem {
	var managers, reachable int
	for _, n := range nodes {
		if n.ManagerStatus != nil {
			managers++
			if n.ManagerStatus.Reachability == swarm.ReachabilityReachable {
				reachable++
			}
		}
	}
	p := Problem{
		Severity: Warning, Kind: KindSwarm, Topic: "managers", Command: "meshswarm node ls --filter role=manager",
	}
	switch {
	case reachable < managers && reachable <= managers/2+1:
		p.Text = fmt.Sprintf("has only %d of %d managers available, and loses its quorum if one more fails", reachable,
			managers)
		p.Code = CodeQuorumAtRisk
	case managers == 2:
		p.Text = "has 2 managers, and loses its quorum if either fails: promote a third, or demote one"
		p.Code = CodeTwoManagers
	default:
		return nil
	}
	return []Problem{p}
}

// plainName matches the host names that are safe in a shell command. Nodes choose their names themselves.
var plainName = lazyregexp.New(`^[[:alnum:]][[:alnum:]_.-]*$`)

// nodeProblems returns the problem with a node's state or availability, if any. names counts the nodes with each host
// name: a suggested command needs the ID if there are several.
func nodeProblems(n swarm.Node, names map[string]int, tasks []swarm.Task) []Problem {
	p := Problem{Kind: KindNode, ID: n.ID, Name: cmp.Or(n.Description.Hostname, n.ID)}
	word := p.Name
	if !plainName.MatchString(word) || names[word] > 1 {
		word = n.ID
	}
	p.Command = "meshswarm node inspect --pretty " + word
	if WithoutTasks(&n) { // that it can start no container is no problem
		n.Status = swarm.NodeStatus{State: swarm.NodeStateReady}
	}
	switch message := n.Status.Message; {
	case n.Status.State == swarm.NodeStateDown:
		p.Severity, p.Text = Error, because("is down", message)
		p.Code = CodeNodeDown
	case CannotStart(&n):
		p.Severity, p.Text = Error, because("cannot run tasks", message)+"; fix that, or keep it as a node without "+
			"tasks: `meshswarm node update --availability drain "+word+"`"
		p.Command = "meshswarm doctor " + word
		p.Code = CodeNodeUnusable
	case n.Status.State == swarm.NodeStateDisconnected:
		p.Severity, p.Text = Error, because("cannot run tasks", message)
		p.Command = "meshswarm node logs " + word
		p.Code = CodeNodeUnusable
	case n.ManagerStatus != nil && n.ManagerStatus.Reachability == swarm.ReachabilityUnreachable:
		p.Severity, p.Text = Error, "is a manager that the leader cannot reach"
		p.Command = "meshswarm node logs " + word
		p.Code = CodeNodeDown
	case n.Status.State != swarm.NodeStateReady:
		p.Severity, p.Text = Warning, "has not reported to the leader yet"
		p.Code = CodeNodeDown
		runsThere := func(t swarm.Task) bool { return t.NodeID == n.ID && t.Status.State == swarm.TaskStateRunning }
		if slices.ContainsFunc(tasks, runsThere) {
			p.Text += ", so its tasks count as running, but may be gone"
		}
	case reason.NodeMessage(&n).Code == reason.Cloned:
		p.Severity, p.Text = Warning, message
		p.Code = CodeNodeCloned
	case reason.NodeMessage(&n).Code == reason.SetAside:
		p.Severity, p.Text = Warning, because("has a problem", message)
		p.Code = CodeDamaged
	case message != "":
		p.Severity, p.Text = Warning, because("accepts no new tasks", message)
		p.Code = CodeNodeUnusable
	case n.Spec.Availability == swarm.NodeAvailabilityDrain:
		p.Severity, p.Text = Info, "is drained, and runs no tasks"
		p.Code = CodeNodeInactive
	case n.Spec.Availability == swarm.NodeAvailabilityPause:
		p.Severity, p.Text = Info, "is paused, and accepts no new tasks"
		p.Code = CodeNodeInactive
	default:
		return nil
	}
	return []Problem{p}
}

// nodeWarning returns a warning about a node, without its text.
func nodeWarning(nodes []swarm.Node, id string, code Code, topic string) Problem {
	p := Problem{Severity: Warning, Kind: KindNode, ID: id, Name: id, Code: code, Topic: topic}
	if i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return n.ID == id }); i >= 0 {
		p.Name = cmp.Or(nodes[i].Description.Hostname, id)
	}
	return p
}

// clockProblems finds the nodes whose clocks differ from that of the manager which answers.
func clockProblems(nodes []swarm.Node, stats []api.NodeStats) (found []Problem) {
	for _, n := range stats {
		if n.ClockAhead == 0 {
			continue
		}
		p, side := nodeWarning(nodes, n.ID, CodeClock, "clock"), "ahead of"
		if n.ClockAhead < 0 {
			side = "behind"
		}
		p.Text = fmt.Sprintf("has a clock that is %.0f minutes %s this manager's, so certificates may be rejected "+
			"and logs appear out of order: turn on time synchronization on the machine with the wrong time",
			math.Abs(n.ClockAhead)/60, side)
		p.Command = "sudo timedatectl set-ntp true"
		found = append(found, p)
	}
	return found
}

// CannotStart reports whether a node has a session with the leader, and can start no container.
func CannotStart(n *swarm.Node) bool { return reason.NodeMessage(n).Code == reason.NoStart }

// WithoutTasks is state.Node.WithoutTasks for a node of the API.
func WithoutTasks(n *swarm.Node) bool {
	return n.Spec.Availability == swarm.NodeAvailabilityDrain && CannotStart(n)
}
