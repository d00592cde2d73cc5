package scope

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// ConfinementOf returns the limits of a stack's tasks: the strictest of all its deployers. They apply whoever deploys
// the stack, because a deployer can run any program in any of its tasks.
func ConfinementOf(v state.View, stack string) state.Confinement {
	return ConfinementBy(deployers(v), stack)
}

// ConfinementBy is ConfinementOf for a list of users.
func ConfinementBy(users []state.User, stack string) (all state.Confinement) {
	for _, p := range users {
		if !p.Scope.HasStack(stack) {
			continue
		}
		own := p.Scope.Confinement
		all.Constraints = append(all.Constraints, own.Constraints...)
		all.PublicOnly = all.PublicOnly || own.PublicOnly
		if own.Memory > 0 && (all.Memory == 0 || own.Memory < all.Memory) {
			all.Memory = own.Memory
		}
		if own.Sleep > 0 && (all.Sleep == 0 || own.Sleep < all.Sleep) {
			all.Sleep = own.Sleep
		}
	}
	slices.Sort(all.Constraints)
	all.Constraints = slices.Compact(all.Constraints)
	return all
}
