package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// A stack remembers which files it is deployed from (state.StackInputs).

// recaller asks the swarm what a stack remembers. After an error, the files that were read may be the wrong ones.
type recaller struct {
	node *client.Client
	err  error
}

// recall returns the function for compose.Source.Recall.
func (r *recaller) recall(ctx context.Context) func(string) state.StackInputs {
	return func(stack string) (last state.StackInputs) {
		last, r.err = askInputs(ctx, r.node, stack)
		return last
	}
}

func askInputs(ctx context.Context, node *client.Client, stack string) (last state.StackInputs, _ error) {
	if err := NeedsManager(ctx, node); err != nil {
		return last, err
	}
	if _, err := api.New(node).Level(ctx); err != nil { // it refuses a swarm that is too old
		return last, err
	}

	history, err := api.New(node).Deploys(ctx, stack)
	last = rememberedInputs(history)
	last.ByDeployer = last.ByDeployer && image.DeployerScope(ctx, node) == nil
	return last, err
}

// presentRecord returns the record of the deploy whose specs the stack has. An undo brings back the earlier one.
func presentRecord(history []state.Deploy) state.StackRecord {
	current := currentDeploy(history)
	for _, d := range history {
		if d.Number == current {
			return pointer.Value(d.Record)
		}
	}
	return pointer.Value(recordOf(history))
}

// rememberedInputs returns the inputs whose files the next deploy reads. Those of an undone deploy count only if there
// are no others.
func rememberedInputs(history []state.Deploy) state.StackInputs {
	return pointer.Value(cmp.Or(presentRecord(history).Inputs, pointer.Value(recordOf(history)).Inputs))
}

// nextInputs returns the inputs for the stack's record.
func (o *Options) nextInputs() *state.StackInputs {
	if o.files == nil {
		return nil
	}

	next := o.files.Inputs.Record
	next.Origin = o.origin
	next.Variables = maps.Clone(next.Variables)
	maps.Copy(next.Variables, o.removedLines) // services outside this deploy may still have them
	return &next
}

// restoredRecord returns the stack's record after a rollback, or nil if it has none. The stack keeps its defaults and
// project paths, and also its files if the restored deploy has recorded none.
func (plan *stackPlan) restoredRecord() *state.StackRecord {
	newest := recordOf(plan.history)
	if newest == nil {
		return nil
	}

	record, restored := *newest, pointer.Value(plan.restores.Record)
	record.Noted, record.Inputs = restored.Noted, restored.Inputs
	return &record
}

// printInputs names the files that have been read.
func printInputs(p *command.Program, in *compose.Inputs) {
	if len(in.Read) == 0 {
		return
	}

	line := "Reading " + enumerate(in.Read)
	switch {
	case len(in.Recalled) == 0:
	case in.Recalled[0] == in.Read[0]: // the Compose files, which lead to the rest
		line += " (remembered from the last deploy)"
	default:
		line += " (" + enumerate(in.Recalled) + " remembered from the last deploy)"
	}
	fmt.Fprintln(p.Err, output.OneLine(line))
}

// printPorts names the published ports that the plan opens.
func (plan *stackPlan) printPorts() {
	const mostNamed = 10

	for _, s := range plan.stack.Services {
		have := plan.have.services[s.Spec.Name].Spec
		isOpen := map[string]bool{}
		for _, port := range publishedPorts(&have) {
			isOpen[port] = true
		}

		opened := slices.DeleteFunc(publishedPorts(&s.Spec), func(port string) bool { return isOpen[port] })
		if more := len(opened) - mostNamed; more > 0 {
			opened = append(opened[:mostNamed], fmt.Sprintf("%d more", more))
		}
		if len(opened) > 0 {
			fmt.Fprintf(plan.p.Err, "Service %s opens %s\n", s.Spec.Name, enumerate(opened))
		}
	}
}

// publishedPorts describes the published ports of a service, each with its addresses.
func publishedPorts(spec *swarm.ServiceSpec) (ports []string) {
	for _, p := range pointer.Value(spec.EndpointSpec).Ports {
		name := "port " + state.PortName(p)
		if p.PublishedPort == 0 {
			name = fmt.Sprintf("a free port for %d/%s", p.TargetPort, state.Protocol(p))
		}
		ports = append(ports, name+" on "+strings.Join(state.PublishedIPs(spec.Labels, p, "all addresses"), ", "))
	}
	return ports
}
