package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// keepInRollback gives the previous spec of a service the protections that it has got since. Whoever rolls back wants
// the earlier version, and not an open port or a volume without copies. It returns a warning that names them.
// guards is the result of keepGuards.
func keepInRollback(previous, present *swarm.ServiceSpec, guards ...string) (warning []string, _ error) {
	state.KeepProjectBinds(previous, present)
	earlier := previous.Labels

	var nouns []string
	for _, p := range protections {
		if p.rollsBack {
			continue
		}

		isKept, err := p.keep(previous, present)
		if err != nil {
			return nil, apierr.Invalid("service %s has a protection (%s) that does not fit its previous spec: %w. "+
				"Make the change with `meshswarm service update` or `meshswarm deploy`", present.Name, p.name, err)
		}
		if isKept && p.noun != "" {
			nouns = append(nouns, p.noun)
		}
	}
	keepRenewal(previous, present)

	kept := slices.DeleteFunc(slices.Sorted(maps.Keys(previous.Labels)), func(key string) bool {
		_, had := earlier[key]
		return had
	})
	remedy := "`meshswarm service update --label-rm " + strings.Join(kept, " --label-rm ") + " " + present.Name + "`"

	const guardRemedy = "add the site again with the option public (`meshswarm service update --web-add`), which " +
		"opens even a private domain to the internet unless the site has allow"

	isUnchanged := state.SameJSON(previous, present)
	switch {
	case isUnchanged && len(guards) > 0:
		return nil, apierr.Invalid("a rollback of service %s would change nothing, because it keeps %s: to remove "+
			"that, %s", present.Name, strings.Join(guards, ", "), guardRemedy)
	case isUnchanged && len(kept) > 0:
		return nil, apierr.Invalid("the last update of service %s only added protections, which a rollback keeps: to "+
			"remove them, run %s", present.Name, remedy)
	}

	if len(nouns) > 0 {
		warning = append(warning, fmt.Sprintf("service %s keeps its %s; to remove that, run %s", present.Name,
			strings.Join(nouns, ", "), remedy))
	}
	if len(guards) > 0 {
		warning = append(warning, fmt.Sprintf("the rollback of service %s keeps %s; to remove that, %s", present.Name,
			strings.Join(guards, ", "), guardRemedy))
	}
	return warning, nil
}
