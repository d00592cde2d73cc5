package control

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// The history of a stack contains the values of the stack's variables, so it must not outlive the stack.

// orphanedHistory is how long the history of a stack without services is kept at least, after its last deploy.
const orphanedHistory = 7 * 24 * time.Hour

// removeDeploys deletes the history of a stack.
func (r request) removeDeploys() (any, error) {
	return nil, r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		return deleteDeploys(v.Deploys(r.object)), nil
	})
}

// endHistory deletes the history of a stack whose last service has just been removed, unless a deploy has removed it.
// `docker stack rm` says in no other way that a stack ends.
//
// This is a separate transaction: otherwise two concurrent removals would each still see the other's service.
func (b *Backend) endHistory(removed *swarm.ServiceSpec) error {
	stack := removed.Labels[state.LabelStack]
	if stack == "" || b.action != nil {
		return nil
	}
	err := b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		history := v.Deploys(stack)
		if len(history) == 0 || hasServices(v, stack) {
			return nil, nil
		}
		return deleteDeploys(history), nil
	})
	if err != nil && !errors.Is(err, state.ErrNotFound) { // a concurrent removal has deleted it
		return fmt.Errorf("the service is removed, but its stack's history stays until `meshswarm stack rm %s`: %w",
			stack, err)
	}
	return nil
}

func hasServices(v state.View, stack string) bool {
	return slices.ContainsFunc(v.Services(), func(s *state.Service) bool {
		return visibleService(s) && s.Spec.Labels[state.LabelStack] == stack
	})
}

// orphanedDeploys deletes one history whose stack has long been without services, as after a failed deploy.
func orphanedDeploys(v state.View, except string, now time.Time) []state.Op {
	alive := map[string]bool{except: true}
	for _, s := range v.Services() {
		alive[s.Spec.Labels[state.LabelStack]] = true
	}
	for _, d := range slices.Backward(v.Deploys("")) {
		if !alive[d.Stack] && now.Sub(d.CreatedAt) > orphanedHistory {
			return deleteDeploys(v.Deploys(d.Stack))
		}
		alive[d.Stack] = true
	}
	return nil
}

func deleteDeploys(history []*state.Deploy) (ops []state.Op) {
	for _, d := range history {
		ops = append(ops, deleteOp(d))
	}
	return ops
}
