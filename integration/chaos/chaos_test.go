package chaos

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

var (
	count = flag.Int("faults", 0, "random faults for each of the two swarms of TestChaos; 0: a few chosen ones")
	seed  = flag.Uint64("seed", 1, "seed of TestChaos, TestDeployModel and TestDeployOracle")
)

// round is one fault. Its victim is a number, "db" for the node with the database, or "leader".
type round struct {
	fault
	victim string
	lasts  time.Duration
	// deploy is set if a hook is running when the fault begins. Its victim may be "hook".
	deploy bool
}

// plan returns the rounds for a swarm.
func plan(managers int) []round {
	if *count == 0 {
		return map[int][]round{
			1: {{stall, "leader", 6 * time.Second, false}, {cut, "leader", 5 * time.Second, false},
				{cut, "hook", 5 * time.Second, true}, {full, "leader", time.Second, false}},
			3: {{freeze, "db", 5 * time.Second, false}, {starve, "leader", 5 * time.Second, false},
				{kill, "db", 4 * time.Second, false}, {reboot, "db", time.Second, false}},
		}[managers]
	}
	faults := []fault{freeze, freeze, stall, cut, cut, loss, loss, starve, starve, full, kill, reboot}
	victims := []string{"1", "2", "3", "db", "leader"}
	random := rand.New(rand.NewPCG(*seed, uint64(managers)))
	rounds := make([]round, *count)
	for i := range rounds {
		r := round{faults[random.IntN(len(faults))], victims[random.IntN(len(victims))],
			time.Duration(1+random.IntN(20)) * time.Second, random.IntN(6) == 0}
		if i%20 == 9 {
			r.fault, r.victim = outage, "db"
		} else if r.deploy && random.IntN(2) == 0 {
			r.victim = "hook"
		}
		rounds[i] = r
	}
	return rounds
}

// TestChaos causes faults on one machine at a time, and checks the stack after each.
func TestChaos(t *testing.T) {
	skiptest.NotInCI(t)
	for _, managers := range []int{1, 3} {
		t.Run(fmt.Sprint(managers, " managers"), func(t *testing.T) {
			t.Parallel()
			s := newShop(t, managers)
			before := s.recover(time.Now())
			baseline := s.mostUsed()
			for i, r := range plan(managers) {
				if r.deploy {
					s.deploy()
				}
				victim, began := s.find(r), time.Now()
				r.cause(s, victim, r.lasts)
				over := time.Now()
				after := s.recover(over)
				t.Logf("%s %d: %s on node%d (%s) for %.0fs, deploy %t: clients failed for %.0fs, all well after %.0fs",
					began.Format(time.TimeOnly), i+1, r.name, victim, r.victim, over.Sub(began).Seconds(), r.deploy,
					s.checkAlarm(began).Seconds(), time.Since(over).Seconds())
				s.checkTasks(r, s.ids[victim], before, after)
				s.checkOrders(before.set, after.set)
				s.checkLeaks(baseline)
				before = after
				if t.Failed() {
					return
				}
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			t.Logf("%d orders were kept, with %d holders; %v at first, %v in the end", len(s.orders), before.set.Epoch,
				baseline, s.mostUsed())
		})
	}
}

// find returns the number of a round's victim.
func (s *shop) find(r round) (node int) {
	lab.Eventually(s.t, patience, "the victim is known", func() error {
		all, err := s.look(1)
		node, _ = strconv.Atoi(r.victim)
		for _, n := range all.Nodes {
			if r.victim == "leader" && n.ManagerStatus != nil && n.ManagerStatus.Leader {
				node = slices.Index(s.ids[:], n.ID)
			}
		}
		var hooks bool
		for _, t := range all.Tasks {
			hook := state.IsHook(&t) && t.Spec.ContainerSpec.Labels["version"] == strconv.Itoa(s.version) &&
				state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateRunning)
			hooks = hooks || hook
			if (hook && r.victim == "hook") || (runs(t) && nameOf(all, t) == r.victim) {
				node = slices.Index(s.ids[:], t.NodeID)
			}
		}
		awaitsHook := r.deploy && !hooks
		if err == nil && (node == 0 || awaitsHook) {
			err = fmt.Errorf("there is no %s, or no hook has begun", r.victim)
		}
		return err
	})
	return node
}

// calm is a swarm without problems.
type calm struct {
	health.Swarm
	set state.VolumeSet
}

// recover waits until status is clean, all tasks run, and each node has taken an order that was sent after a time.
func (s *shop) recover(after time.Time) (c calm) {
	s.t.Helper()
	lab.Eventually(s.t, patience, "the swarm recovers", func() (err error) {
		s.mu.Lock()
		orders := slices.Clone(s.orders)
		s.mu.Unlock()
		for i := 1; i <= nodes; i++ {
			if !slices.ContainsFunc(orders, func(o order) bool { return o.through == i && o.sent.After(after) }) {
				return fmt.Errorf("node%d takes no orders", i)
			}
		}
		if c.Swarm, err = s.look(1); err != nil {
			return err
		}
		if c.set, err = api.New(s.Nodes[0].API).VolumeSet(s.t.Context(), "shop_data"); err != nil {
			return err
		}
		for _, f := range c.set.Forks { // as status advises
			_, _ = s.try("volume", "rm", "--force", "--node", f.Node, f.Volume)
		}
		if len(c.set.Keepers) == 0 || c.set.Copy(c.set.Keepers[0]).Taken.IsZero() {
			return fmt.Errorf("the database has no copy: %+v", c.set)
		}
		return settled(c.Swarm, after)
	})
	return c
}

func settled(all health.Swarm, after time.Time) error {
	if !all.Stats.Time.After(after) {
		return fmt.Errorf("the statistics are of %s", all.Stats.Time)
	}
	for _, p := range all.Problems(time.Now()) {
		if present(p) || strings.Contains(p.Text, "is being updated") {
			return fmt.Errorf("%s %s %s", p.Kind, p.Name, p.Text)
		}
	}
	for _, t := range all.Tasks {
		if name := nameOf(all, t); name != "dump" && !runs(t) && !state.Terminal(t.Status.State) {
			return fmt.Errorf("a task of %s is %s, and should be %s", name, t.Status.State, t.DesiredState)
		}
	}
	return nil
}

func runs(t swarm.Task) bool {
	return t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning
}

// nameOf returns the name of a task's service in the Compose file.
func nameOf(all health.Swarm, t swarm.Task) string {
	i := slices.IndexFunc(all.Services, func(s swarm.Service) bool { return s.ID == t.ServiceID })
	return strings.TrimPrefix(all.Services[i].Spec.Name, "shop_")
}
