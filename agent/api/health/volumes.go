package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// volumeProblems reports the volumes of single-task services that exist on several nodes, each with its own files, so
// that the task could get the wrong one.
func volumeProblems(nodes []swarm.Node, services []swarm.Service, stats api.Stats) (out []Problem) {
	uses := stats.Volumes
	names := map[string]string{}
	for _, n := range nodes {
		names[n.ID] = cmp.Or(n.Description.Hostname, n.ID)
	}
	for _, u := range uses {
		i := slices.IndexFunc(services, func(s swarm.Service) bool { return s.Spec.Name == u.Service })
		if !u.Single || len(u.Nodes) < 2 || i < 0 {
			continue
		}
		if slices.ContainsFunc(stats.VolumeSets, func(s *state.VolumeSet) bool { return isChangingNodes(s, u.Name) }) {
			continue
		}
		p := Problem{
			Severity: Info, Kind: KindService, ID: services[i].ID, Name: u.Service,
			Command: "meshswarm volume inspect " + u.Name, Topic: "volume " + u.Name,
			Code: CodeVolumeDuplicate,
		}
		var others []string
		for _, id := range u.Nodes {
			if id == u.Used {
				continue
			}
			others = append(others, cmp.Or(names[id], id))
			// A duplicate that another service writes to may be meant so.
			if !slices.ContainsFunc(uses, func(o state.ServiceVolume) bool {
				bothWrite := o.Used == id && !o.ReadOnly && !u.ReadOnly
				return o.Name == u.Name && (!o.Single || bothWrite)
			}) {
				p.Severity = Warning
			}
		}
		slices.SortFunc(others, naturalCompare)
		if len(others) > 5 {
			others = append(others[:5], fmt.Sprintf("%d more", len(others)-5))
		}
		p.Text = fmt.Sprintf("has duplicate volumes named %s on %s, each with its own files", u.Name,
			strings.Join(others, ", "))
		if u.Used != "" {
			p.Text = fmt.Sprintf("uses volume %s on %s, but a duplicate volume with its own files exists on %s", u.Name,
				cmp.Or(names[u.Used], u.Used), strings.Join(others, ", "))
		}
		unused := func(node string) bool {
			return !slices.ContainsFunc(uses, func(o state.ServiceVolume) bool {
				return o.Name == u.Name && o.Used == node && !o.ReadOnly
			})
		}
		if p.Severity == Warning && !slices.ContainsFunc(u.Nodes, unused) {
			p.Text += ": a service writes to each of them, so choose one with the constraint node.hostname==NODE"
		} else if p.Severity == Warning {
			p.Text += ": those files may exist nowhere else, so save them with `meshswarm volume export --node NODE " +
				"-o FILE " + u.Name + "` before you remove a duplicate"
		}
		out = append(out, p)
	}
	return out
}

// isChangingNodes reports whether a set has a volume that is expected on two nodes: one of them gives it up by itself,
// or a user has yet to say which counts.
func isChangingNodes(s *state.VolumeSet, volume string) bool {
	isUnsettled := s.Change != nil || len(s.Former) > 0 || s.Behind()
	return isUnsettled && !s.InPlace && slices.Contains(s.Volumes, volume)
}

// awaitsVanished returns a task that waits on its node for a volume that is gone, or nil.
func awaitsVanished(tasks []*swarm.Task) *swarm.Task {
	for _, t := range tasks {
		isWanted := state.Rank(t.DesiredState) < state.Rank(swarm.TaskStateShutdown)
		if isWanted && t.Status.State == swarm.TaskStatePreparing && reason.TaskErr(t).Code == reason.VolumeVanished {
			return t
		}
	}
	return nil
}

// vanishedProblem is like taskProblem, for the result of awaitsVanished.
func vanishedProblem(s *swarm.Service, t *swarm.Task) Problem {
	p := Problem{Severity: Error, Command: "service ps --no-trunc", Code: CodeTasksMissing}
	p.setText(reason.Sprintf("%s: one %s", runsText(s), reason.TaskErr(t)))
	return p
}

// DataOn returns a sentence for each volume whose data is on a node and no other: which services use it, and what they
// do without the node. uses and sets are those of api.Stats.
func DataOn(nodeID string, uses []state.ServiceVolume, sets ...*state.VolumeSet) (out []string) {
	var replicated []string
	for _, s := range sets {
		if s.Holder != nodeID || len(s.Volumes) == 0 || s.Unnamed {
			continue
		}
		has := hasCopy(s)
		restore := "without this node, `meshswarm volume restore " + s.Ref() + "` restores it from the last copy"
		var text string
		switch {
		case has && s.InPlace:
			text = "is backed up, and stays on this node; " + restore
		case has && s.BackupOnly:
			text = "is backed up, but a drain does not move it: `meshswarm volume move " + s.Volumes[0] +
				" --to NODE` does; " + restore
		case DrainMoves(s):
			text = "has copies: a drain moves it; " + restore
		case has:
			text = "is no longer replicated: `meshswarm volume move " + s.Volumes[0] + " --to NODE` moves it; " +
				restore
		case s.Replicated():
			text = "has no copy yet, so its data is only on this node: a drain moves it"
		default:
			continue
		}
		replicated = append(replicated, s.Volumes...)
		out = append(out, OneLine("volume "+s.Name()+" "+text))
	}
	return append(out, unreplicatedOn(nodeID, uses, replicated, func(volume string) string {
		return "tasks will wait for the node; `meshswarm volume move " + volume +
			" --to NODE` moves it while this node is up"
	})...)
}

func hasCopy(s *state.VolumeSet) bool {
	return slices.ContainsFunc(s.Places(), func(id string) bool { return s.Copy(id).Snapshot != "" })
}

// DrainMoves reports whether a set of named volumes is replicated and has a copy, so that a drain moves it safely.
func DrainMoves(s *state.VolumeSet) bool {
	isNamed := len(s.Volumes) > 0 && !s.Unnamed
	replicates := s.Policy.Active() && !s.BackupOnly
	return isNamed && replicates && hasCopy(s)
}

// unreplicatedOn is the part of DataOn for the volumes that are not among replicated. waiting says what becomes of the
// tasks that wait for one.
func unreplicatedOn(nodeID string, uses []state.ServiceVolume, replicated []string,
	waiting func(volume string) string) (out []string) {
	type group struct {
		volume string
		waits  bool
	}
	var order []group
	services := map[group][]string{}
	for _, u := range uses {
		hasReplicaData := u.Waits && !u.Single && slices.Contains(u.Nodes, nodeID) // each replica has its own
		hasUniqueData := u.OnlyOn(nodeID) || hasReplicaData
		if !hasUniqueData || slices.Contains(replicated, u.Name) {
			continue
		}
		g := group{u.Name, u.Waits && u.OnlyOn(nodeID)}
		if services[g] == nil {
			order = append(order, g)
		}
		services[g] = append(services[g], u.Service)
	}
	for _, g := range order {
		then := "tasks on other nodes will start without it"
		if g.waits {
			then = waiting(g.volume)
		}
		out = append(out, OneLine(fmt.Sprintf("volume %s holds data of %s that exists only on this node: %s", g.volume,
			strings.Join(services[g], ", "), then)))
	}
	return out
}
