package converge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// hintAfter is how long a task may wait for a node before the display tells the user where to find the reason.
const hintAfter = 3 * time.Second

func placeOf(t swarm.Task) state.Place { return state.PlaceOf(t.Slot, t.NodeID) }

// updateLines updates the lines of a service that runs permanently, and counts its running tasks.
func (w *Watch) updateLines(s *snapshot) {
	newest := currentTasks(s)
	w.drawLines(s)
	w.warnings = nil
	for _, key := range w.sortedSlots(s, newest) {
		t := newest[key]
		runs := live(t) && t.Status.State == swarm.TaskStateRunning
		if runs || deploy.Finished(&s.service.Spec, &t) {
			s.running++
			if t.Status.Err != "" && !slices.Contains(w.warnings, t.Status.Err) {
				w.warnings = append(w.warnings, t.Status.Err)
			}
		}
		stopped := !live(t) && t.Status.State == swarm.TaskStateShutdown // an earlier task with the same spec
		if line, ok := w.line(s, key); ok && !stopped {
			w.show.Set(line, taskLine(t))
		}
	}
	w.show.Set("overall progress", w.overall(s))
	w.hint(s, newest)
}

// hint tells the user where to find out why a task has no node.
func (w *Watch) hint(s *snapshot, newest map[state.Place]swarm.Task) {
	for _, t := range newest {
		if t.Status.State == swarm.TaskStatePending && t.Status.Err != "" && time.Since(w.began) > hintAfter {
			w.show.Set("hint", fmt.Sprintf("`meshswarm service explain %s` shows the reason for each node",
				s.service.Spec.Name))
			return
		}
	}
}

// overall is the line above those of the tasks.
func (w *Watch) overall(s *snapshot) string {
	switch {
	case len(w.Moves) > 0:
		return fmt.Sprintf("rebalancing: %d out of %d tasks moved", w.moved(s), len(w.Moves))
	case s.service.Spec.Mode.Global != nil && len(s.tasks) == 0:
		return "waiting for new tasks"
	case s.updateIs(swarm.UpdateStateRollbackStarted):
		return fmt.Sprintf("rolling back update: %d out of %d tasks", s.running, s.wanted)
	}
	return fmt.Sprintf("%d out of %d tasks", s.running, s.wanted)
}

// moved counts the tasks that were to move and now run on another node.
func (w *Watch) moved(s *snapshot) int {
	newest := currentTasks(s)
	n := 0
	for _, m := range w.Moves {
		t, there := newest[state.Place{Slot: m.Slot}]
		if there && t.ID != m.TaskID && t.Status.State == swarm.TaskStateRunning {
			n++
		}
	}
	return n
}

// drawLines draws the lines in order before any task is known.
func (w *Watch) drawLines(s *snapshot) {
	if w.lines != nil {
		return
	}
	w.lines = map[state.Place]int{}
	if s.wanted == 0 {
		return
	}
	w.show.Set("overall progress", fmt.Sprintf("0 out of %d tasks", s.wanted))
	if s.service.Spec.Mode.Replicated == nil || len(w.Moves) > 0 {
		return
	}
	for i := 1; i <= s.wanted && s.wanted <= maxBars; i++ {
		w.show.Set(fmt.Sprintf("%d/%d", i, s.wanted), "")
	}
}

// line returns the name of a slot's line: the node of a global service, the slot during a rebalance, or else a number.
// Slots may have gaps, these numbers have none.
func (w *Watch) line(s *snapshot, key state.Place) (string, bool) {
	if len(w.Moves) > 0 {
		moves := slices.ContainsFunc(w.Moves, func(m state.Move) bool { return m.Slot == key.Slot })
		return fmt.Sprintf("%s.%d", s.service.Spec.Name, key.Slot), moves && len(w.Moves) <= maxBars
	}
	if w.lines[key] == 0 {
		w.lines[key] = len(w.lines) + 1
	}
	if key.Slot == 0 {
		return s.nodeName(key.NodeID), s.wanted <= maxBars
	}
	n := w.lines[key]
	return fmt.Sprintf("%d/%d", n, s.wanted), s.wanted <= maxBars && n <= s.wanted
}

// nodeName is a node's host name, or its ID if several nodes have the same host name.
func (s *snapshot) nodeName(id string) string {
	return NodeName(s.nodes, id)
}

// NodeName returns what users call the node with an ID.
func NodeName(nodes map[string]swarm.Node, id string) string {
	name := nodes[id].Description.Hostname
	for other, n := range nodes {
		if other != id && n.Description.Hostname == name {
			return formatter.TruncateID(id)
		}
	}
	return cmp.Or(name, formatter.TruncateID(id))
}

// taskName is a task's name for users: the service with the slot or node.
func (w *Watch) taskName(s *snapshot, t swarm.Task) string {
	if state.IsHook(&t) {
		return s.service.Spec.Name + "." + t.Labels[state.LabelHook]
	}
	if t.Slot != 0 {
		return fmt.Sprintf("%s.%d", s.service.Spec.Name, t.Slot)
	}
	return s.service.Spec.Name + "." + s.nodeName(t.NodeID)
}

var stateOrder = []swarm.TaskState{
	swarm.TaskStateNew,
	swarm.TaskStateAllocated,
	swarm.TaskStatePending,
	swarm.TaskStateAssigned,
	swarm.TaskStateAccepted,
	swarm.TaskStatePreparing,
	swarm.TaskStateReady,
	swarm.TaskStateStarting,
	swarm.TaskStateRunning,
	swarm.TaskStateComplete,
	swarm.TaskStateShutdown,
	swarm.TaskStateFailed,
	swarm.TaskStateRejected,
	swarm.TaskStateRemove,
	swarm.TaskStateOrphaned,
}

func stateRank(s swarm.TaskState) int { return slices.Index(stateOrder, s) }

// Ended reports whether a task in this state will never run again.
func Ended(s swarm.TaskState) bool { return stateRank(s) > stateRank(swarm.TaskStateRunning) }

// live reports whether the swarm still wants a task to run, or a job's task to complete.
func live(t swarm.Task) bool { return stateRank(t.DesiredState) <= stateRank(swarm.TaskStateComplete) }

// currentTasks returns one task per slot: the one with the lowest desired state, then the lowest state, then the
// newest, because after a restart the old task is still listed beside the new one. Tasks on nodes that are down do not
// count.
func currentTasks(s *snapshot) map[state.Place]swarm.Task {
	newest := map[state.Place]swarm.Task{}
	for _, t := range s.tasks {
		if t.NodeID != "" && !s.nodeUp(t.NodeID) {
			continue
		}
		key := placeOf(t)
		if old, ok := newest[key]; !ok || isMoreCurrent(t, old) {
			newest[key] = t
		}
	}
	return newest
}

// isMoreCurrent reports whether currentTasks prefers task a to task b.
func isMoreCurrent(a, b swarm.Task) bool {
	return cmp.Or(
		cmp.Compare(stateRank(a.DesiredState), stateRank(b.DesiredState)),
		cmp.Compare(stateRank(a.Status.State), stateRank(b.Status.State)),
		b.CreatedAt.Compare(a.CreatedAt),
	) < 0
}

// sortedSlots sorts by slot, then by the name of the node.
func (w *Watch) sortedSlots(s *snapshot, tasks map[state.Place]swarm.Task) []state.Place {
	return slices.SortedFunc(maps.Keys(tasks), func(a, b state.Place) int {
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(s.nodeName(a.NodeID), s.nodeName(b.NodeID)))
	})
}

// Preparation is the progress of copying a task's image to its node, or the port that it waits for; empty if the
// worker's message says no more than the state.
func Preparation(t swarm.Task) string {
	message := reason.TaskMessage(&t)
	if t.Status.State == swarm.TaskStateStarting && message.DelaysStart() {
		return t.Status.Message
	}
	if t.Status.State != swarm.TaskStatePreparing || t.Status.Err != "" || message.Code == reason.Step {
		return ""
	}
	return t.Status.Message
}

// taskLine is the text of a slot's line: its error, what it waits for, or its progress.
func taskLine(t swarm.Task) string {
	const width = 75
	held := t.DesiredState == swarm.TaskStateReady && t.Status.State == swarm.TaskStateReady
	if held && t.Status.Message != "" && reason.TaskMessage(&t).Code != reason.Step {
		// the message has the remaining restart delay
		return output.Ellipsis(fmt.Sprintf("%-9s %s", t.Status.State, t.Status.Message), width)
	}
	if check := failedCheck(t); check != "" {
		return output.Ellipsis(fmt.Sprintf("%-9s %s", t.Status.State, check), 2*width)
	}
	if doing := Preparation(t); doing != "" {
		return output.Ellipsis(fmt.Sprintf("%-9s %s", t.Status.State, doing), width)
	}
	if t.Status.Err != "" && t.Status.State != swarm.TaskStateRunning {
		return output.Ellipsis(strings.ReplaceAll(t.Status.Err, "\n", " "), width)
	}
	goal := swarm.TaskStateRunning
	if t.DesiredState == swarm.TaskStateComplete {
		goal = swarm.TaskStateComplete
	}
	if stateRank(t.Status.State) > stateRank(goal) {
		return string(t.Status.State)
	}
	return fmt.Sprintf("%-9s %s", t.Status.State, bar(stateRank(t.Status.State)+1, stateRank(goal)+1))
}

// failedCheck returns what a task's status says about its failing health check, or "". It leaves out the words before
// that, which would push the check's output off the line.
func failedCheck(t swarm.Task) string {
	if t.Status.State == swarm.TaskStateRunning {
		return ""
	}
	message := reason.TaskErr(&t)
	if message.Empty() && Preparation(t) != "" {
		message = reason.TaskMessage(&t)
	}
	return strings.ReplaceAll(message.Cause().String(), "\n", " ")
}

func bar(n, of int) string {
	const width = 50
	if n >= of {
		return "[" + strings.Repeat("=", width) + ">]"
	}
	full := width * n / of
	return "[" + strings.Repeat("=", full) + ">" + strings.Repeat(" ", width-full) + "]"
}
