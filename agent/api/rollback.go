package api

import (
	"context"
	"net/http"
	"strconv"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// RoutePlanRollback returns the RollbackPlan for the deploy with a number. It changes nothing.
var RoutePlanRollback = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/stacks/{name}/rollback-plan", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnStack, Params: ParamNumber},
})

// RollbackPlan is what a stack's services become in a rollback.
type RollbackPlan struct {
	// Specs refer to networks, secrets and configs by name. Remove has the services that later deploys have added.
	Specs  []swarm.ServiceSpec `json:"Specs"`
	Remove []string            `json:"Remove,omitempty"`
	// Stayed names whatever does not return.
	Stayed []state.StayedService `json:"Stayed,omitempty"`
}

// PlanRollback returns the plan for a stack's rollback to one of its deploys.
func (c Client) PlanRollback(ctx context.Context, stack string, number int) (RollbackPlan, error) {
	return Ask[RollbackPlan](ctx, c, RoutePlanRollback.For(stack, ParamNumber, strconv.Itoa(number)))
}
