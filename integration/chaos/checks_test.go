package chaos

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

// checkTasks finds tasks that were restarted without need, runs that were cut short, and hooks that ran twice.
func (s *shop) checkTasks(r round, victim string, before, after calm) {
	excused := func(t swarm.Task) bool { return r.ends && t.NodeID == victim }
	for _, t := range before.Tasks {
		name := nameOf(before.Swarm, t)
		leavesVictim := t.NodeID == victim && (name == "web" || name == "worker")
		redeployed := name == "web" && r.deploy
		moves := leavesVictim || redeployed
		if runs(t) && !moves && !excused(t) &&
			!slices.ContainsFunc(after.Tasks, func(o swarm.Task) bool { return o.ID == t.ID && runs(o) }) {
			s.t.Errorf("task %s of %s on node%d was restarted", t.ID, name, slices.Index(s.ids[:], t.NodeID))
		}
	}
	for _, t := range after.Tasks {
		known := slices.ContainsFunc(before.Tasks, func(o swarm.Task) bool {
			return o.ID == t.ID && state.Terminal(o.Status.State)
		})
		began := state.Rank(t.DesiredState) >= state.Rank(swarm.TaskStateShutdown) && t.Status.ContainerStatus != nil &&
			(t.Status.State != swarm.TaskStateShutdown || t.Status.ContainerStatus.ExitCode != 0) // not only prepared
		// The engine is in the node's process, so a container that it is starting just then fails.
		unlucky := r.name == kill.name && t.NodeID == victim && t.Status.Err != ""
		name := nameOf(after.Swarm, t)
		if (name == "dump" || state.IsHook(&t)) && !known && began && !excused(t) && !unlucky {
			s.t.Errorf("task %s of %s was cut short: %s %s", t.ID, name, t.Status.State, t.Status.Err)
		}
	}
}

// checkOrders finds orders that are missing. A failover may lose those that were answered after its snapshot began.
func (s *shop) checkOrders(before, after state.VolumeSet) {
	s.mu.Lock()
	orders := slices.Clone(s.orders)
	s.mu.Unlock()
	var rows string
	lab.Eventually(s.t, patience, "the orders are listed", func() (err error) {
		if rows, err = s.try("service", "exec", "shop_worker", "psql", "-Atc", "SELECT n FROM orders"); err != nil {
			err = fmt.Errorf("%s: %w", rows, err)
		}
		return err
	})
	have, lost := map[string]bool{}, map[int64]bool{}
	for row := range strings.FieldsSeq(rows) {
		have[row] = true
	}
	for _, o := range orders {
		if have[strconv.FormatInt(o.number, 10)] {
			continue
		}
		lost[o.number] = true
		if c := after.Last; after.Epoch == before.Epoch || o.answered.Before(c.Taken) || o.sent.After(c.Since) {
			s.t.Errorf("order %d of %s is lost; the last change: %+v", o.number, o.answered.Format(time.StampMilli), c)
		}
	}
	if len(lost) > 0 {
		s.t.Logf("a failover has lost %d orders", len(lost))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orders = slices.DeleteFunc(s.orders, func(o order) bool { return lost[o.number] })
}

// checkAlarm finds times in which a client failed for long, and status named no problem. It returns the longest time
// in which all clients failed.
func (s *shop) checkAlarm(since time.Time) (longest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := [nodes + 1]time.Time{since, since, since, since} // of all clients, and of each
	for _, o := range s.orders {
		if o.answered.Before(since) {
			continue
		}
		from := last[o.through]
		during := func(at time.Time) bool { return at.After(from) && at.Before(o.answered) }
		if o.answered.Sub(from) > 30*time.Second && !slices.ContainsFunc(s.alarms, during) {
			s.t.Errorf("node%d took no order from %s to %s, and status named no problem", o.through,
				from.Format(time.TimeOnly), o.answered.Format(time.TimeOnly))
		}
		longest = max(longest, o.answered.Sub(last[0]))
		last[0], last[o.through] = o.answered, o.answered
	}
	return longest
}

// leeway has the metrics that must return to their baseline, and by how much they vary with a node's tasks, its role,
// its idle connections and its garbage.
var leeway = map[string]float64{"go_goroutines": 100, "process_open_fds": 60, "go_memstats_next_gc_bytes": 40 << 20}

// mostUsed returns the highest value of each of these metrics among the nodes.
func (s *shop) mostUsed() map[string]float64 {
	most := map[string]float64{}
	for i := 1; i <= nodes; i++ {
		var text string
		lab.Eventually(s.t, patience, "the node has metrics", func() (err error) {
			text, err = s.FetchFrom(i, "http://"+metrics+"/metrics")
			return err
		})
		for name := range leeway {
			found := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(text)
			if found == nil {
				s.t.Fatalf("node%d has no metric %s", i, name)
			}
			value, _ := strconv.ParseFloat(found[1], 64)
			most[name] = max(most[name], value)
		}
	}
	return most
}

func (s *shop) checkLeaks(baseline map[string]float64) {
	lab.Eventually(s.t, patience, "the nodes use what they did at first", func() error {
		for name, value := range s.mostUsed() {
			if value > baseline[name]+leeway[name] {
				return fmt.Errorf("%s is %.0f, and was %.0f", name, value, baseline[name])
			}
		}
		return nil
	})
}
