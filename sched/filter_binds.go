package sched

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// With state.HabitBinds, a service runs only on the nodes that have the sources of its bind mounts. The nodes report
// them in state.Node.BindSources. A source that no node has restricts nothing if the mount may create it.

// answerPatience is how long new tasks wait until all nodes have looked for their paths. Otherwise the node that
// answers first would get all replicas.
const answerPatience = 5 * time.Second

// bindRule has the paths that decide where a revision's tasks run.
type bindRule struct {
	needed    []bindNeed // first the paths, and then the devices (filter_devices.go)
	preferred []bindNeed // see state.LabelBesidePaths
	// leavesCreated is set if the service limits how long it waits for its data. This filter then ignores directories
	// that the swarm has created, because they bind a task only until that wait is over.
	leavesCreated bool
	nodes         iter.Seq[*state.Node] // all nodes of the swarm
	sets          func() []*state.VolumeSet
}

// bindNeed is a path that a node has to have.
type bindNeed struct {
	path string
	// optional is set if any node will do as long as none has the path.
	optional bool
	// device describes the device that path stands for, if it does.
	device string
}

// followBinds sets the revision's bindRule by the labels of its service, which may be nil. It reports whether that
// changes the requirements for nodes.
func (i *revisionInfo) followBinds(
	s *state.Service, nodes iter.Seq[*state.Node], sets func() []*state.VolumeSet,
) bool {
	rule := bindRule{nodes: nodes, sets: sets}
	if s != nil && state.HabitBinds.In(s.Spec.Labels) {
		rule.needed = neededSources(i, s)
		_, rule.leavesCreated = state.VolumeWait(s)
		beside, _ := state.BesidePaths(s.Spec.Labels)
		for _, path := range beside {
			rule.preferred = append(rule.preferred, bindNeed{path: path, optional: true})
		}
	}
	rule.needed = append(rule.needed, neededDevices(i)...)
	changed := rule.class() != i.bindRule.class()
	i.bindRule = rule
	if changed {
		i.selectFilters()
	}
	return changed
}

// neededSources returns the sources of a revision's bind mounts that restrict its service.
func neededSources(r *revisionInfo, s *state.Service) (needs []bindNeed) {
	for _, m := range state.RestrictingBinds(&s.Spec, r.Spec.ContainerSpec) {
		need := bindNeed{path: m.Source, optional: m.BindOptions != nil && m.BindOptions.CreateMountpoint}
		if !slices.Contains(needs, need) {
			needs = append(needs, need)
		}
	}
	return needs
}

// class returns a text that is equal for equal rules.
func (r *bindRule) class() string {
	if len(r.needed)+len(r.preferred) == 0 {
		return ""
	}
	return fmt.Sprintf(" %#v %#v %t", r.needed, r.preferred, r.leavesCreated)
}

// pathSurvey is what the nodes that satisfy a revision's constraints say about a path.
type pathSurvey struct {
	// holder is a node that has the path, even if it is down or drained, and silent an available node that has not
	// answered. Each is the one with the lowest ID, or nil.
	holder, silent *state.Node
}

func (i *revisionInfo) survey(path string) (found pathSurvey) {
	first := func(a, b *state.Node) *state.Node {
		if a == nil || b.ID < a.ID {
			return b
		}
		return a
	}
	for n := range i.bindRule.nodes {
		switch answer := n.BindSources[path]; {
		case answer == state.SourcePresent && i.placeable(n) && !i.bindRule.mayLeave(n, path):
			found.holder = first(found.holder, n)
		case answer == "" && ready(n) && i.placeable(n):
			found.silent = first(found.silent, n)
		}
	}
	return found
}

// mayLeave reports whether a path on a node is a directory that the swarm has created, and that the service gives up
// when its wait for the data is over.
func (r *bindRule) mayLeave(n *state.Node, path string) bool {
	return r.leavesCreated && slices.ContainsFunc(n.Paths, func(p state.DataPath) bool {
		return p.Kind == state.PathDirectory && p.Path == path
	})
}

// survey is revisionInfo.survey, once for each path of a run.
func (j *filterRun) survey(path string) pathSurvey {
	found, ok := j.surveys[path]
	if !ok {
		found = j.r.survey(path)
		if j.surveys == nil {
			j.surveys = map[string]pathSurvey{}
		}
		j.surveys[path] = found
	}
	return found
}

// lacksSource reports whether a node must not get a task because of a path.
func (j *filterRun) lacksSource(n *nodeInfo, need bindNeed) bool {
	answer := n.node.BindSources[need.path]
	if answer == state.SourcePresent {
		return false
	}
	if found := j.survey(need.path); found.holder != nil || found.silent != nil {
		return true
	}
	return !need.optional && answer != state.SourceDoubtful
}

// sourcesFilter returns the filter for one of the lists of a bindRule.
func sourcesFilter(name string, needs func(*revisionInfo) []bindNeed) filter {
	lacking := func(j *filterRun, n *nodeInfo) (lacked []bindNeed) {
		for _, need := range needs(j.r) {
			if j.lacksSource(n, need) {
				lacked = append(lacked, need)
			}
		}
		return lacked
	}
	return filter{
		name: name,
		asks: func(r *revisionInfo) bool { return len(needs(r)) > 0 },
		fits: func(j *filterRun, n *nodeInfo) bool { return len(lacking(j, n)) == 0 },
		text: on("bind mount source not found"),
		reasons: &filterReasons{
			parts: func(r *revisionInfo) (parts []reason.Message) {
				for _, need := range needs(r) {
					parts = append(parts, reason.Private(r.describeSource(need.path)))
				}
				return parts
			},
			lacks: func(j *filterRun, n *nodeInfo) uint64 {
				return mask(len(needs(j.r)), func(i int) bool { return j.lacksSource(n, needs(j.r)[i]) })
			},
		},
		why: func(j *filterRun, n *nodeInfo) reason.Message {
			var texts []string
			for _, need := range lacking(j, n) {
				texts = append(texts, whyNoSource(n.node, need.path))
			}
			return reason.Private(strings.Join(texts, ", "))
		},
	}
}

// preferredSourcesFilter returns the filter for the paths of the services that share a service's data.
func preferredSourcesFilter() filter {
	f := sourcesFilter("bind mounts of sharers", func(r *revisionInfo) []bindNeed { return r.bindRule.preferred })
	f.preferenceOnly = true
	return f
}

func whyNoSource(n *state.Node, path string) string {
	if n.BindSources[path] == "" {
		return "has not yet looked for " + path
	}
	return "lacks " + path
}

// describeSource returns a path with the nodes that lack it, and one that has it or may have it.
func (i *revisionInfo) describeSource(path string) string {
	const named = 3
	var without []string
	for n := range i.bindRule.nodes {
		answer := n.BindSources[path]
		if answer != "" && answer != state.SourcePresent && i.placeable(n) {
			without = append(without, n.Name())
		}
	}
	slices.Sort(without)
	if len(without) > named {
		without = append(without[:named], "others")
	}
	text := path
	if len(without) > 0 {
		text += " is missing on " + strings.Join(without, " and ")
	}
	switch found := i.survey(path); {
	case found.holder != nil:
		return text + " (" + found.holder.Name() + " has it)"
	case found.silent != nil:
		return text + " (" + found.silent.Name() + " has not yet looked for it)"
	}
	return text + " (" + i.bindRule.remedy(path) + ")"
}

// remedy says what to do about a path that no node has. An empty directory would hide that there are snapshots of it.
func (r *bindRule) remedy(path string) string {
	for _, s := range r.sets() {
		if member, _ := s.MemberAt(path); member != "" && s.HasSnapshots() {
			return fmt.Sprintf("continue from a snapshot with `meshswarm volume restore %s@%s`, or create it to start "+
				"empty", s.Paths[member], s.HolderName)
		}
	}
	return "create it, or correct the mount"
}

// sourcesElsewhere returns the paths that a revision needs, and that a node is known to lack while another node has
// them.
func (i *revisionInfo) sourcesElsewhere(n *state.Node) (paths []string) {
	for _, need := range i.bindRule.needed {
		answer := n.BindSources[need.path]
		if answer != "" && answer != state.SourcePresent && i.survey(need.path).holder != nil {
			paths = append(paths, need.path)
		}
	}
	return paths
}

func (i *revisionInfo) needsAll(paths []string) bool {
	for _, path := range paths {
		if !slices.ContainsFunc(i.bindRule.needed, func(need bindNeed) bool { return need.path == path }) {
			return false
		}
	}
	return true
}
