package sched

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

var (
	histories = flag.Int("histories", 40, "the number of random histories in each test")
	traceFile = flag.String("trace", "", "write the histories and their results here, to compare two versions")
)

// TestTasksReturnToTheirData runs random histories with all kinds of data, and remembers by itself which volume each
// slot has used. A task that waits for its data never starts beside another one while that exists, however long ago the
// slot's last task has ended.
func TestTasksReturnToTheirData(t *testing.T) {
	var all strings.Builder
	for seed := range uint64(*histories) {
		fmt.Fprintf(&all, "history %d\n%s", seed, runHistory(t, seed))
	}

	if *traceFile == "" {
		return
	}
	if err := os.WriteFile(*traceFile, []byte(all.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// usedVolumes has the ID of the node on which each slot has last run with a volume.
type usedVolumes map[slotVolume]string

type slotVolume struct {
	service, volume string
	slot            int
}

// check returns what is wrong with the nodes of the tasks that should run, and remembers those.
func (used usedVolumes) check(v state.View) error {
	maps.DeleteFunc(used, func(key slotVolume, nodeID string) bool {
		return v.Node(nodeID) == nil || v.Node(nodeID).Volume(key.volume) == nil
	})

	for _, t := range v.Tasks() {
		s, n := v.Service(t.ServiceID), v.Node(t.NodeID)
		if s == nil || n == nil || !underway(t) {
			continue
		}

		c := v.Revision(t.ServiceID, t.SpecVersion).Spec.ContainerSpec
		names := state.TaskVolumes(t, c, s.Spec.Labels, n.Description)
		_, isLimited := state.VolumeWait(s)
		isReader := slices.ContainsFunc(c.Mounts, func(m mount.Mount) bool { return m.ReadOnly }) // follows the writer

		for _, name := range names {
			if isLimited || s.Mode().PerNode() || (state.SharesVolumes(&s.Spec) && !state.RunsOnce(s)) {
				maps.DeleteFunc(used, func(key slotVolume, _ string) bool { return key.service == s.Spec.Name })
				continue
			}

			key := slotVolume{s.Spec.Name, name, t.Slot}
			if last := used[key]; last != "" && last != n.ID && len(names) == 1 && !isReader {
				return fmt.Errorf("task %s is on %s, and its volume %s on %s", t.ID, n.ID, name, last)
			}

			if state.RunsOnce(s) { // whichever slot its task gets next
				maps.DeleteFunc(used, func(o slotVolume, _ string) bool {
					return o.service == key.service && o.volume == name
				})
			}
			used[key] = n.ID
		}
	}
	return nil
}

// history draws the commands of a scenario with all kinds of data.
type history struct {
	*scenario
	random *rand.Rand
}

func (h history) pick(from ...string) string { return from[h.random.IntN(len(from))] }

// runHistory returns the commands of a history, each with the tasks and volumes that result. At every few steps it
// starts a new leader.
func runHistory(t *testing.T, seed uint64) string {
	h := history{&scenario{world: newWorld(t), specs: map[string]map[string][]string{}}, rand.New(rand.NewPCG(seed, 1))}
	defer h.close()
	for _, line := range []string{"network ingress ingress", "node a", "node b", "node c"} {
		h.command(strings.Fields(line))
	}
	var trace strings.Builder
	used := usedVolumes{}
	for range 50 {
		if h.random.IntN(4) == 0 {
			h.lead()
		}
		line := h.next()
		h.command(strings.Fields(line))
		h.settle()
		if h.random.IntN(4) > 0 {
			h.work()
			h.prepare()
			h.work()
		}

		fmt.Fprintf(&trace, "> %s\n%s%s", line, h.placements(), h.volumes())
		if err := used.check(h.store.View()); err != nil {
			t.Fatalf("history %d: %v:\n%s", seed, err, trace.String())
		}
	}
	return trace.String()
}

// placements lists the tasks that should run, with their nodes.
func (s *scenario) placements() string {
	var out strings.Builder
	for _, t := range s.store.View().Tasks() {
		if live(t) {
			fmt.Fprintf(&out, "%s.%d %s on %s\n", t.ServiceName, t.Slot, t.ID, or(t.NodeID))
		}
	}
	return out.String()
}

// next returns a command that is possible now.
func (h history) next() string {
	v := h.store.View()
	node, name := h.pick("a", "b", "c"), h.pick("s_db", "s_web", "s_job", "t_app", "alone")
	service := v.ServiceByName(name)
	exists := service != nil && !service.PendingDelete
	switch n := h.random.IntN(24); {
	case n < 6 && service == nil:
		return h.newService(name)
	case n < 6 && exists:
		return "service " + name + " " + h.pick("image=app:2", "image=app:3", "replicas=0", "replicas=1", "replicas=1",
			"replicas=2", "replicas=3", h.constraint(), h.mount(), h.labels(name))
	case n == 6 && exists:
		return "rm " + name
	case n < 9:
		return "node " + node + " " + h.pick("state=down", "availability=drain", "availability=pause", "mem=300")
	case n < 13 || v.Node(node) == nil:
		return "node " + node + " state=ready availability=active mem=1024"
	case n == 13 && h.random.IntN(2) == 0:
		return "rmnode " + node
	case n == 14:
		return "volume " + node + " " + h.pick("x", "y") + " " + h.pick("", "unclaimed", name)
	case n == 15:
		return "rmvolume " + node + " " + h.pick("x", "y")
	case n < 21:
		return h.taskEvent(v.Tasks())
	case n == 21:
		return "leader"
	}
	return "advance " + h.pick("3s", "40s", "2m")
}

// taskEvent lets a running task fail, end, or write to a path.
func (h history) taskEvent(tasks []*state.Task) string {
	if len(tasks) == 0 {
		return "think"
	}
	t := tasks[h.random.IntN(len(tasks))]
	if !live(t) || t.RunningAt.IsZero() || h.store.View().Node(t.NodeID) == nil {
		return "advance 6s"
	}
	path := fmt.Sprintf("path %s %s %s %s", t.NodeID, h.pick("kept /data", "directory /srv"), t.ServiceName,
		h.pick("", "", "unused"))
	return h.pick(path, path, "report "+t.ID+" failed crash", "report "+t.ID+" complete done")
}

func (h history) newService(name string) string {
	delete(h.specs, "service "+name)
	mode := h.pick("", "", "", "", "replicas=2", "replicas=3", "mode=global")
	if name == "s_job" {
		mode = "mode=replicated-job"
	}
	return strings.Join([]string{"service", name, mode, h.labels(name), h.mount(), h.pick("", h.mount()),
		h.pick("", "", h.constraint()), h.pick("", "mem=200", "mem=400"), h.pick("", "", "order=start-first")}, " ")
}

func (h history) labels(service string) string {
	labels := "label=" + state.LabelKeepUnnamed + "=" + h.pick("true", "true", "false")
	if stack, _, inStack := strings.Cut(service, "_"); inStack {
		labels += " label=" + state.LabelStack + "=" + stack
	}
	labels += " " + h.pick("", "", "label="+state.LabelVolumePlacement+"="+state.VolumesShared)
	return labels + " " + h.pick("", "", "", "", "", "label="+state.LabelVolumeWait+"="+h.pick("0s", "30s"),
		"label="+state.LabelLinkedVolumes+"=y")
}

func (h history) mount() string {
	return h.pick("volume=x", "volume=x", "volume=x:ro", "volume=y", "volume=y", "external=x", "dir=d", "bind=/srv",
		"volume=z{{.Task.Slot}}", "volume=")
}

func (h history) constraint() string {
	return "constraint=" + h.pick("", "node.hostname==a", "node.hostname==b", "node.hostname!=a")
}

// TestSharedVolumesStayOne runs random histories of services with state.SharesVolumes. No volume ever has data on two
// nodes, and once all nodes are back, every task runs, beside all others that mount one of its volumes.
func TestSharedVolumesStayOne(t *testing.T) {
	for seed := range uint64(*histories) {
		runSharedHistory(t, seed)
	}
}

func runSharedHistory(t *testing.T, seed uint64) {
	h := history{&scenario{world: newWorld(t), specs: map[string]map[string][]string{}}, rand.New(rand.NewPCG(seed, 2))}
	defer h.close()
	var lines []string
	do := func(line string) {
		lines = append(lines, line)
		h.command(strings.Fields(line))
		h.settle()
		for _, u := range state.NewUsage(h.store.View()).Volumes() {
			if len(u.Nodes) > 1 {
				t.Fatalf("history %d: %s is on %v:\n%s", seed, u.Name, u.Nodes, strings.Join(lines, "\n"))
			}
		}
	}
	for _, line := range []string{"network ingress ingress", "node a", "node b", "node c"} {
		do(line)
	}
	for _, name := range []string{"s_db", "s_web", "s_app"} {
		do(h.sharingService(name))
	}
	for range 40 {
		do(h.nextShared())
		do(h.pick("work", "work", "prepare", "think"))
	}
	for _, node := range []string{"a", "b", "c"} {
		do("node " + node + " state=ready availability=active")
	}
	for range 6 {
		do("work")
		do("prepare")
		do("advance 1m")
	}
	nodes := map[string]string{}
	v := h.store.View()
	for _, task := range v.Tasks() {
		for _, name := range state.LocalVolumes(v.Revision(task.ServiceID, task.SpecVersion).Spec.ContainerSpec) {
			if live(task) && (task.NodeID == "" || (nodes[name] != "" && nodes[name] != task.NodeID)) {
				t.Fatalf("history %d: task %s is not beside %s:\n%s\n%s%s", seed, task.ID, name,
					strings.Join(lines, "\n"), h.placements(), h.tasks(task.ServiceName))
			} else if live(task) {
				nodes[name] = task.NodeID
			}
		}
	}
}

// sharingService returns the command that creates a service. s_web links the volumes of the other two.
func (h history) sharingService(name string) string {
	mounts := map[string]string{
		"s_db": "volume=seeded-x", "s_web": "volume=seeded-x volume=seeded-y", "s_app": "volume=seeded-y",
	}
	return fmt.Sprintf("service %s replicas=%s order=%s label=%s=s label=%s=%s %s", name, h.pick("1", "2"),
		h.pick("", "start-first"), state.LabelStack, state.LabelVolumePlacement, state.VolumesShared, mounts[name])
}

func (h history) nextShared() string {
	node, name := h.pick("a", "b", "c"), h.pick("s_db", "s_app")
	tasks := h.store.View().Tasks()
	switch n := h.random.IntN(12); {
	case n < 3:
		return "service " + name + " " + h.pick("image=app:2", "image=app:3", "replicas=0", "replicas=1", "replicas=3")
	case n < 5:
		return "node " + node + " " + h.pick("state=down", "state=down", "availability=drain", "availability=pause")
	case n < 8:
		return "node " + node + " state=ready availability=active"
	case n == 8:
		return h.pick("leader", "advance 10s", "advance 2m")
	}
	t := tasks[h.random.IntN(len(tasks))]
	if !live(t) || t.Status.State != swarm.TaskStateRunning {
		return "advance 6s"
	}
	volume := state.LocalVolumes(h.store.View().Service(t.ServiceID).Spec.TaskTemplate.ContainerSpec)[0]
	return h.pick("report "+t.ID+" failed crash", "report "+t.ID+" failed crash", "write "+t.NodeID+" "+volume)
}

// The claims of removed services do not fill a node.
func TestOldClaimsAreLimited(t *testing.T) {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	defer s.close()
	for _, line := range []string{"network ingress ingress", "node a", "service db volume=cache", "work"} {
		s.command(strings.Fields(line))
	}

	own := s.store.View().Node("a").Claims
	s.changeNode("a", func(n *state.Node) {
		for i := range state.MaxVolumes {
			n.Claims = append(n.Claims, state.Claim{Service: fmt.Sprintf("job%04d", i), Slot: 1, Name: "cache"})
		}
	})
	s.settle()

	if got := s.store.View().Node("a").Claims; len(own) != 1 || !slices.Equal(got, own) {
		t.Errorf("the node has %d claims, want only %v", len(got), own)
	}
}
