package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// pathProblems names the files of services that are not in named volumes, and are left behind or dropped.
func pathProblems(
	nodes []swarm.Node, services []swarm.Service, tasks map[string][]*swarm.Task, paths []state.NodePath,
) (out []Problem) {
	names := map[string]string{}
	for _, n := range nodes {
		names[n.ID] = cmp.Or(n.Description.Hostname, n.ID)
	}
	for _, s := range services {
		add := func(severity, topic, format string, args ...any) {
			p := Problem{
				Severity: severity, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Topic: topic,
				Command: "meshswarm service ps " + s.Spec.Name,
				Code:    CodeFilesLeft,
			}
			p.setText(reason.Sprintf(format, args...))
			if !slices.ContainsFunc(out, func(o Problem) bool { return o.ID == p.ID && o.Topic == p.Topic }) {
				out = append(out, p)
			}
		}
		for _, p := range paths {
			if p.Service != s.Spec.Name {
				continue
			}
			switch on := runsElsewhere(&s, tasks[s.ID], p); {
			case p.Kind == state.PathKept && hasMoved(paths, on, p):
			case p.Kind == state.PathDropped && p.KindFor(&s.Spec) == "":
			case p.Kind == state.PathDropped && s.Spec.Labels[state.LabelStack] == "" && !p.HidesVolume(&s.Spec):
			case p.KindFor(&s.Spec) == state.DataCache:
			case p.Kind == state.PathDropped:
				add(droppedSeverity(&s.Spec, p), "path "+p.Path, "loses the files in %s whenever a task is replaced: "+
					"if they matter, mount a named volume there", p.Path)
			case p.Kind == state.PathFork:
				add(Warning, "volume "+p.Volume, "does not see what an earlier task wrote to %s on %s, because its "+
					"successor had already started with another copy. Those files are in volume %s: save them with "+
					"`meshswarm volume export`", p.Path, names[p.NodeID], p.Volume)
			case p.Kind == state.PathConflict:
				add(Info, "path "+p.Path, "keeps %s as a task has left it, although the checkout has changed it, too: "+
					"to use the checkout's version, copy it there with `meshswarm cp`", p.Path)
			case p.LeftBy(&s.Spec):
				add(Warning, "volume "+p.Volume, "no longer sees its files in %s, which remain in volume %s on %s: "+
					"%s, or save them with `meshswarm volume export -o FILE %[2]s`", p.Path, p.Volume,
					names[p.NodeID], reason.Private(p.KeptRemedy()))
			case on != "" && p.Kind == state.PathKept && hasOlder(paths, on, p):
				add(Warning, "volume "+p.Volume, "runs on %s with older files from an earlier run there; what it "+
					"wrote to %s on %s is in volume %s. Compare the two volumes with `meshswarm volume export` "+
					"before you remove either", names[on], p.Path, names[p.NodeID], p.Volume)
			case on != "" && p.Kind == state.PathKept:
				add(Warning, "volume "+p.Volume, "runs on %s without its earlier files in %s: they are on %s, in "+
					"volume %s. Save them with `meshswarm volume export`; %s", names[on], p.Path, names[p.NodeID],
					p.Volume, reason.Private(p.KeptRemedy()))
			case on != "":
				add(Warning, "path "+p.Path+p.NodeID, "runs on %s without the files in %s on %s: copy what you need, "+
					"and remove the directory there", names[on], reason.Private(p.Path), names[p.NodeID])
			case p.Kind == state.PathKept && isScaledAway(tasks[s.ID], p):
				add(Info, "volume "+p.Volume, "no longer has replica %d, whose files in %s remain in volume %s on %s",
					p.Slot, p.Path, p.Volume, names[p.NodeID])
			}
		}
	}
	return out
}

// droppedSeverity returns how bad it is that the unnamed volume p ends with its task. It is worse if its files seem to
// be in a named volume.
func droppedSeverity(spec *swarm.ServiceSpec, p state.NodePath) string {
	if p.HidesVolume(spec) {
		return Warning
	}
	return Info
}

// copylessProblems names the running services that ask for copies, and have no volume with files to copy.
func copylessProblems(services []swarm.Service, stats api.Stats, now time.Time) (out []Problem) {
	for _, s := range services {
		policy, _ := state.ParseCopyPolicy(s.Spec.Labels)
		hasNamed := len(state.LocalVolumes(s.Spec.TaskTemplate.ContainerSpec)) > 0
		runs := s.ServiceStatus != nil && s.ServiceStatus.RunningTasks > 0
		if !policy.Active() || hasNamed || !runs || now.Sub(s.UpdatedAt) < slowStart {
			continue
		}

		hasData := func(p state.NodePath) bool { return p.KindFor(&s.Spec) == state.DataUnnamed }
		if !slices.ContainsFunc(stats.Paths, hasData) {
			out = append(out, Problem{
				Severity: Warning, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Topic: "copies",
				Text:    "asks for copies, but has no files in a volume: mount a named volume where it keeps its data",
				Command: "meshswarm service inspect " + s.Spec.Name,
				Code:    CodeVolumeCopy,
			})
		}
	}
	return out
}

// runsElsewhere returns the node on which the task that owns a path now runs, if that is not the path's node; else "".
func runsElsewhere(s *swarm.Service, tasks []*swarm.Task, p state.NodePath) (node string) {
	shared := p.Kind == state.PathDirectory && state.RunsOnce(&state.Service{Spec: s.Spec}) // by all its slots
	for _, t := range tasks {
		switch {
		case state.Rank(t.DesiredState) > state.Rank(swarm.TaskStateRunning):
		case p.Kind == state.PathKept && t.Slot != p.Slot:
		case t.NodeID == p.NodeID:
			return ""
		case p.Kind == state.PathDirectory && pinned(s): // the user has chosen the node
		case t.Status.State == swarm.TaskStateRunning && (shared || t.Slot == p.Slot):
			node = t.NodeID
		}
	}
	return node
}

// hasMoved reports whether a kept volume, an unnamed volume that outlives its task, has arrived on a node although its
// former node still reports it.
func hasMoved(paths []state.NodePath, node string, p state.NodePath) bool {
	return slices.ContainsFunc(paths, func(o state.NodePath) bool { return o.NodeID == node && o.Volume == p.Volume })
}

// isScaledAway reports whether a service goes on without the replica that a kept volume belongs to.
func isScaledAway(tasks []*swarm.Task, p state.NodePath) bool {
	others := false
	for _, t := range tasks {
		if t.Slot == p.Slot && t.DesiredState != swarm.TaskStateRemove {
			return false
		}
		if t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning {
			others = true
		}
	}
	return others
}

// hasOlder reports whether a node has a kept volume for the slot and path of p that was created before p.
func hasOlder(paths []state.NodePath, node string, p state.NodePath) bool {
	return slices.ContainsFunc(paths, func(o state.NodePath) bool {
		sameReplica := o.Service == p.Service && o.Slot == p.Slot
		sameVolume := sameReplica && o.Kind == p.Kind && o.Path == p.Path
		return sameVolume && o.NodeID == node && o.Created < p.Created
	})
}

// pinned reports whether a service names its node. The same path on other nodes then belongs to other services.
func pinned(s *swarm.Service) bool {
	placement := s.Spec.TaskTemplate.Placement
	return placement != nil && slices.ContainsFunc(placement.Constraints, func(c string) bool {
		return strings.Contains(c, "==") && !strings.Contains(c, "node.role") && !strings.Contains(c, "node.platform")
	})
}

// PathsOn returns a sentence for each directory or kept volume with files on a node: what its service does without it.
func PathsOn(nodeID string, paths []state.NodePath) (out []string) {
	for _, p := range paths {
		switch {
		case p.NodeID != nodeID:
		case p.Kind == state.PathDirectory:
			out = append(out, OneLine(fmt.Sprintf("directory %s holds data of %s that exists only on this node: "+
				"tasks will wait for the node", p.Path, p.Service)))
		case p.Kind == state.PathFork:
			out = append(out, OneLine(fmt.Sprintf("volume %s holds files that an earlier task of %s wrote to %s, and "+
				"exists only on this node", p.Volume, p.Service, p.Path)))
		case p.Kind == state.PathKept:
			out = append(out, OneLine(fmt.Sprintf("volume %s holds the files of %s in %s, and exists only on "+
				"this node: it moves when a drain moves its task",
				p.Volume, p.Service, p.Path)))
		}
	}
	return out
}

// diskProblems names the nodes whose disk fails, and says how to restore their replicated volumes.
func diskProblems(nodes []swarm.Node, stats api.Stats) (out []Problem) {
	for _, n := range nodes {
		err := stats.FailingDisks[n.ID]
		if err == "" || n.Status.State == swarm.NodeStateDown {
			continue
		}
		name := cmp.Or(n.Description.Hostname, n.ID)
		var text strings.Builder
		text.WriteString("has a failing disk (" + err + "): repair or replace it")
		for _, s := range stats.VolumeSets {
			if s.Holder == n.ID && len(s.Volumes) > 0 && s.Change == nil && !s.InPlace {
				text.WriteString("; `meshswarm volume restore " + s.Volumes[0] + "` restores the volume from a copy")
			}
		}
		out = append(out, Problem{
			Severity: Error, Kind: KindNode, ID: n.ID, Name: name, Topic: "disk", Text: text.String(),
			Command: "meshswarm node logs " + name,
			Code:    CodeDiskFails,
		})
	}
	return out
}

// backupProblems reports failing off-site backups. It also suggests backups to a swarm that replicates volumes, but has
// only one manager.
func backupProblems(nodes []swarm.Node, stats api.Stats, now time.Time) []Problem {
	p := Problem{Kind: KindSwarm, Topic: "backups", Command: "meshswarm backup --help", Code: CodeBackup}
	managers := slices.DeleteFunc(slices.Clone(nodes), func(n swarm.Node) bool { return n.ManagerStatus == nil })
	switch b := stats.Backups; {
	case b == nil && len(managers) == 1 &&
		slices.ContainsFunc(stats.VolumeSets, func(s *state.VolumeSet) bool { return s.Replicated() }):
		p.Severity, p.Text = Info, "replicates volumes, but its services and secrets are stored on one manager only: "+
			"back them up off-site with `meshswarm backup --outside FILE`"
	case b == nil || b.Err == "" || isAboutOwner(b.Reasons, b.Err):
		return nil
	case advisesTakeOver(b.Reasons, b.Err): // Last is of the backup before the one that was restored
		p.Severity, p.Text, p.Command = Warning, "cannot write its off-site backup: "+b.Err, takeOver
	case b.Last.IsZero():
		p.Severity, p.Text = Warning, "cannot write its off-site backup: "+b.Err
	default:
		p.Severity, p.Text = Warning, fmt.Sprintf("cannot write its off-site backup, and the last backup is %s old: %s",
			max(now.Sub(b.Last), 0).Round(time.Second), b.Err)
	}
	return []Problem{p}
}
