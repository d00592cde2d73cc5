package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/health"
	"github.com/meshswarm/meshswarm/raft/state"
)

// dataOn returns warnings about the data that only a node has. There are none if the manager does not say.
func dataOn(ctx context.Context, node *client.Client, name string) (warnings []string) {
	var stats api.Stats
	if callAPI(ctx, node, http.MethodGet, "/meshswarm/stats", &stats) != nil || len(stats.Volumes) == 0 {
		return nil
	}
	id, err := nodeID(ctx, node, name)
	if err != nil {
		return nil
	}
	n, _, err := node.NodeInspectWithRaw(ctx, id)
	if err != nil {
		return nil
	}
	for _, text := range health.DataOn(n.ID, stats.Volumes) {
		warnings = append(warnings, "WARNING: "+name+": "+text)
	}
	return warnings
}

// externalVolumes refuses a stack with an external volume that no node has: its tasks would get a new, empty one.
func (plan *stackPlan) externalVolumes(ctx context.Context) error {
	var external []string
	declared := map[string]bool{}
	for _, s := range plan.stack.Services {
		local := state.LocalVolumes(s.Spec.TaskTemplate.ContainerSpec)
		for _, m := range valueOf(s.Spec.TaskTemplate.ContainerSpec).Mounts {
			switch {
			case !slices.Contains(local, m.Source) || strings.Contains(m.Source, "{{"):
			case valueOf(m.VolumeOptions).Labels[state.LabelStack] != "":
				declared[m.Source] = true
			default:
				external = append(external, m.Source)
			}
		}
	}
	if external = slices.DeleteFunc(external, func(name string) bool { return declared[name] }); len(external) == 0 {
		return nil
	}
	var list api.VolumeList
	if callAPI(ctx, plan.node, http.MethodGet, "/meshswarm/volumes", &list) != nil {
		return ctx.Err() // Docker's own managers have no such list
	}
	var known []string
	for _, v := range list.Volumes {
		known = append(known, v.Name)
	}
	// A stack that was deployed a moment ago may not have created its volumes yet.
	services, err := plan.node.ServiceList(ctx, swarm.ServiceListOptions{})
	if err != nil {
		return err
	}
	for _, s := range services {
		known = append(known, state.LocalVolumes(s.Spec.TaskTemplate.ContainerSpec)...)
	}
	for _, name := range external {
		if !slices.Contains(known, name) {
			return fmt.Errorf("volume %s is external, but no node has it%s: create it with `meshswarm volume create "+
				"--node NODE %[1]s`", name, didYouMean("", name, known))
		}
	}
	return nil
}
