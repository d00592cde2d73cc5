package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// resumeWithin is how long after its beginning a run of `node reboot` is continued. Later, the machines that it has
// rebooted are probably due again.
const resumeWithin = 24 * time.Hour

// unfinishedReboot returns the record of an interrupted run that includes a node.
func unfinishedReboot(n swarm.Node) (state.Reboot, bool) {
	r, err := state.ParseReboot(n.Spec.Labels[state.LabelReboot])
	return r, err == nil && time.Since(r.Began) < resumeWithin
}

// begin asks the user about the risks of a new run, and records it on its nodes. It sorts the machines that are done
// first: one of them may still have to recover.
func (r *rebooting) begin(ctx context.Context, nodes []swarm.Node, machines []*machine) error {
	record, isResumed := state.Reboot{}, false
	for _, n := range nodes {
		if earlier, ok := unfinishedReboot(n); ok {
			record, isResumed = state.Reboot{Began: earlier.Began, Unhealthy: earlier.Unhealthy}, true
		}
	}

	var unhealthy []swarm.Service
	if !isResumed {
		services, err := unhealthyServices(ctx, r.swarm)
		if err != nil {
			return err
		}
		unhealthy = r.withoutIgnored(services)
		record.Began = time.Now().UTC().Truncate(time.Second)
		for _, s := range unhealthy {
			record.Unhealthy = append(record.Unhealthy, s.Spec.Name)
		}
	}
	r.unhealthy = record.Unhealthy

	if err := r.confirm(risksOf(nodes, machines, unhealthy)); err != nil {
		return err
	}
	for _, m := range machines {
		record.Boot = m.boot
		err := r.change(ctx, m.id, func(spec *swarm.NodeSpec) {
			endDrain(spec)
			setRecord(spec, record)
		})
		if err != nil {
			return err
		}
	}

	turn := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(machines, func(a, b *machine) int { return cmp.Compare(turn[a.isDone], turn[b.isDone]) })
	return nil
}

// risksOf returns what the user has to agree to.
func risksOf(nodes []swarm.Node, machines []*machine, unhealthy []swarm.Service) (risks []string) {
	managers, rebootsManager := 0, false
	for _, n := range nodes {
		if n.ManagerStatus != nil {
			managers++
			isDue := func(m *machine) bool { return m.id == n.ID && !m.isDone }
			rebootsManager = rebootsManager || slices.ContainsFunc(machines, isDue)
		}
	}

	if rebootsManager && managers < 3 {
		risks = append(risks, "The swarm has fewer than three managers. While one of them reboots, nothing can be "+
			"changed, and no task is replaced.")
	}
	if len(unhealthy) > 0 {
		risks = append(risks, "These services are not healthy now, so the reboots will not wait for them, and a "+
			"cluster among them may lose its quorum: "+describeHealth(unhealthy)+".")
	}
	return risks
}

func (r *rebooting) confirm(risks []string) error {
	if len(risks) == 0 || r.force {
		return nil
	}

	agrees, err := r.Confirm(strings.Join(risks, "\n"))
	if err == nil && !agrees {
		return errors.New("no machine was rebooted")
	}
	return err
}

func setRecord(spec *swarm.NodeSpec, r state.Reboot) {
	text, _ := json.Marshal(r) // all its fields can be encoded
	if spec.Labels == nil {
		spec.Labels = map[string]string{}
	}
	spec.Labels[state.LabelReboot] = string(text)
}

// beginDrain drains a node for its reboot, unless it is drained anyway.
func beginDrain(spec *swarm.NodeSpec) {
	r, err := state.ParseReboot(spec.Labels[state.LabelReboot])
	if err != nil || spec.Availability == swarm.NodeAvailabilityDrain {
		return
	}
	r.Availability, spec.Availability = spec.Availability, swarm.NodeAvailabilityDrain
	setRecord(spec, r)
}

// endDrain undoes beginDrain.
func endDrain(spec *swarm.NodeSpec) {
	if state.IsDrainedForReboot(spec) {
		r, _ := state.ParseReboot(spec.Labels[state.LabelReboot])
		spec.Availability = r.Availability
	}
	forgetRebootDrain(spec)
}

// forgetRebootDrain leaves a node's availability to its user.
func forgetRebootDrain(spec *swarm.NodeSpec) {
	if r, err := state.ParseReboot(spec.Labels[state.LabelReboot]); err == nil {
		r.Availability = ""
		setRecord(spec, r)
	}
}

// change edits the spec of a node. It outlasts an election.
func (r *rebooting) change(ctx context.Context, id string, edit func(*swarm.NodeSpec)) error {
	ctx, cancel := context.WithTimeout(ctx, silentTime)
	defer cancel()

	for {
		n, _, err := r.swarm.NodeInspectWithRaw(ctx, id)
		if err == nil {
			edit(&n.Spec)
			err = r.swarm.NodeUpdate(ctx, id, n.Version, n.Spec)
		}

		isFinal := errdefs.IsInvalidArgument(err) || errdefs.IsPermissionDenied(err) || errdefs.IsNotFound(err)
		if err == nil || isFinal {
			return err
		}
		if ctxtime.Sleep(ctx, drainPoll) != nil {
			return fmt.Errorf("change its node: %w", err)
		}
	}
}
