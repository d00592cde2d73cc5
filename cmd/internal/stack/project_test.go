package stack

import (
	"fmt"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestHabitsReplaceNoTasks(t *testing.T) {
	const plain, habits = "a: {image: i, entrypoint: [], container_name: bb", ", deploy: {labels: {" + state.LabelHabits
	for _, c := range []struct{ what, running, files, want string }{
		{"a new service", "", plain + "}", `"bb" "names,slow-start,peers,binds" [""]`},
		{"with a rollback", "", plain + ", deploy: {update_config: {failure_action: rollback}}}",
			`"bb" "names,peers,binds" [""]`},
		{"without habits", "", plain + habits + ": ''}}}", `"bb" "" [""]`},
		{"one that Docker has deployed", plain + "}", plain + "}", `"bb" "" []`},
		{"whose tasks are replaced anyway", plain + "}", plain + ", user: x}", `"bb" "" [""]`},
		{"one whose files get the entrypoint", "a: {image: i" + habits + ": names}}}", plain + "}",
			`"bb" "names,slow-start" [""]`},
		{"one that has them", "a: {image: i, entrypoint: ['']" + habits + ": names}}}", plain + "}",
			`"bb" "names,slow-start" [""]`},
	} {
		plan := planOver(t, loadServices(t, c.files), c.running)
		var old *swarm.ServiceSpec
		if have, there := plan.have.services["s_a"]; there {
			old = &have.Spec
		}
		s := &plan.stack.Services[0]
		plan.decideDefaults()
		plan.applyDefaults()
		plan.addComposeKeys(s, old)
		if got := fmt.Sprintf("%q %q %q", s.Spec.Labels[state.LabelAliases], s.Spec.Labels[state.LabelHabits],
			s.Spec.TaskTemplate.ContainerSpec.Command); got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}

// Only new services get the habits peers and binds.
func TestLaterHabits(t *testing.T) {
	const plain, labelled = "a: {image: i}", "a: {image: i, deploy: {labels: {" + state.LabelHabits + ": '%s'}}}"
	for _, c := range []struct{ what, running, want string }{
		{"a new service", "", "names,slow-start,peers,binds"},
		{"one without them", fmt.Sprintf(labelled, "names,slow-start"), "names,slow-start"},
		{"one that has them", fmt.Sprintf(labelled, "names,peers"), "names,slow-start,peers"},
	} {
		plan := planOver(t, loadServices(t, plain), c.running)
		var old *swarm.ServiceSpec
		if have, there := plan.have.services["s_a"]; there {
			old = &have.Spec
		}
		s := &plan.stack.Services[0]
		plan.decideDefaults()
		plan.applyDefaults()
		plan.addComposeKeys(s, old)
		if got := s.Spec.Labels[state.LabelHabits]; got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}

func TestSwapSettings(t *testing.T) {
	const plain, habits = "a: {image: i, mem_limit: 8m", ", deploy: {labels: {" + state.LabelHabits + ": names}}"
	for _, c := range []struct {
		what, running, files, want string
	}{
		{"a new service", "", plain + ", memswap_limit: 9m, mem_swappiness: 0}", "1048576,0"},
		{"no swap", "", plain + ", memswap_limit: 8m}", "0,"},
		{"any amount", "", plain + ", memswap_limit: -1, mem_swappiness: '60'}", "-1,60"},
		{"what Docker refuses", "", plain + ", memswap_limit: 7m}", ","},
		{"no memory limit", "", "a: {image: i, memswap_limit: 7m}", ","},
		{"one that Docker has deployed", plain + "}", plain + ", memswap_limit: 8m}", ","},
		{"whose tasks are replaced anyway", plain + "}", plain + ", memswap_limit: 8m, user: x}", "0,"},
		{"one with habits", plain + habits + "}", plain + ", memswap_limit: 8m}", "0,"},
		{"one that has it", plain + ", deploy: {labels: {" + state.LabelSwap + ": '0'}}}",
			plain + ", memswap_limit: 8m}", "0,"},
	} {
		plan := planOver(t, loadServices(t, c.files), c.running)
		var old *swarm.ServiceSpec
		if have, there := plan.have.services["s_a"]; there {
			old = &have.Spec
		}
		s := &plan.stack.Services[0]
		plan.decideDefaults()
		plan.applyDefaults()
		plan.addComposeKeys(s, old)
		if got := s.Spec.Labels[state.LabelSwap] + "," + s.Spec.Labels[state.LabelSwappiness]; got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}

// The same files must not restart a service that Docker has deployed without `ipc: host`, whatever else it has.
func TestLargeShmReplacesNoTasks(t *testing.T) {
	const plain, host = "a: {image: i, mem_limit: 8m", ", ipc: host"
	const swap = ", deploy: {labels: {" + state.LabelSwap + ": '0'}}"
	const habits = ", deploy: {labels: {" + state.LabelHabits + ": names}}"
	for _, c := range []struct {
		what, running, files string
		want                 bool
	}{
		{"a new service", "", plain + host + "}", true},
		{"one without it", plain + "}", plain + host + "}", false},
		{"with an empty entrypoint", plain + ", entrypoint: ['']}", plain + host + ", entrypoint: []}", false},
		{"with a limit on swap", plain + swap + "}", plain + host + ", memswap_limit: 8m}", false},
		{"whose tasks are replaced anyway", plain + "}", plain + host + ", user: x}", true},
		{"one whose files get the key", plain + habits + "}", plain + host + habits + "}", true},
		{"one that has it", plain + ", tmpfs: /dev/shm}", plain + host + "}", true},
		{"no longer in the files", plain + ", tmpfs: /dev/shm}", plain + "}", false},
	} {
		plan := planOver(t, loadServices(t, c.files), c.running)
		var old *swarm.ServiceSpec
		if have, there := plan.have.services["s_a"]; there {
			old = &have.Spec
		}
		s := &plan.stack.Services[0]
		plan.addComposeKeys(s, old)
		plan.enlargeShm(s)
		if got := hasShm(&s.Spec); got != c.want {
			t.Errorf("%s: has a large /dev/shm: %t", c.what, got)
		}
	}
}
