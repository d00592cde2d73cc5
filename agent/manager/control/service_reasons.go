package control

import (
	"context"
	"net/http"
	"strings"

	"github.com/docker/docker/api/server/router"
	swarmrouter "github.com/docker/docker/api/server/router/swarm"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// routesWithReasons returns Docker's swarm routes. Services have reason.Label only for the clients that ask for it.
func (b *Backend) routesWithReasons() []router.Route {
	labeled := swarmrouter.NewRouter(b).Routes()
	plain := swarmrouter.NewRouter(withoutReasons{b}).Routes() // in the same order
	var all []router.Route
	for i, route := range labeled {
		handler := func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
			if route.Path() == "/services/{id}/update" {
				return swarmrouter.NewRouter(b.forClient(r)).Routes()[i].Handler()(ctx, w, r, vars)
			}
			if strings.Contains(r.UserAgent(), reason.UserAgentToken) {
				return route.Handler()(ctx, w, r, vars)
			}
			return plain[i].Handler()(ctx, w, r, vars)
		}
		all = append(all, router.NewRoute(route.Method(), route.Path(), handler))
	}
	return all
}

// withoutReasons is a Backend whose services lack reason.Label.
type withoutReasons struct{ *Backend }

func (b withoutReasons) GetServices(opts swarm.ServiceListOptions) ([]swarm.Service, error) {
	services, err := b.Backend.GetServices(opts)
	for i := range services {
		dropReasons(&services[i].Spec)
	}
	return services, err
}

func (b withoutReasons) GetService(id string, insertDefaults bool) (swarm.Service, error) {
	s, err := b.Backend.GetService(id, insertDefaults)
	dropReasons(&s.Spec)
	return s, err
}

func dropReasons(spec *swarm.ServiceSpec) { spec.Labels = reason.Labeled(spec.Labels) }

// dropEntryReasons keeps reason.Label out of a stack's history. Clients send back specs that they have read.
func dropEntryReasons(services []state.DeployedService) {
	for i := range services {
		dropReasons(&services[i].Spec)
	}
}
