package control

import (
	"strings"

	"github.com/docker/docker/api/server/router"
	swarmrouter "github.com/docker/docker/api/server/router/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// routes has the handlers of the own routes that need nothing but the swarm's state.
type routes struct{ *Backend }

// Routes returns the routes that b answers: Docker's swarm routes, and the own ones that change or explain the swarm.
func (b *Backend) Routes() []router.Route {
	var all []router.Route
	for _, r := range swarmrouter.NewRouter(b).Routes() {
		if strings.HasSuffix(r.Path(), "/logs") {
			r = router.NewRoute(r.Method(), r.Path(), withUntil(r.Handler()))
		}
		all = append(all, r)
	}
	r := routes{b}
	return append(all,
		router.NewGetRoute(ownapi.PathPeople, r.listPeople),
		router.NewPostRoute(ownapi.PathAddPerson, r.addPerson),
		router.NewDeleteRoute(ownapi.PathPerson, r.removePerson),
		router.NewGetRoute(ownapi.PathExplain, r.explainService),
		router.NewPostRoute(ownapi.PathRebalance, r.rebalanceService),
		router.NewPostRoute(ownapi.PathMoveIngress, r.moveIngress),
		router.NewGetRoute(ownapi.PathVolumes, r.listSwarmVolumes),
		router.NewPostRoute(ownapi.PathCreateVolume, r.createSwarmVolume),
		router.NewPostRoute(ownapi.PathPruneVolumes, r.pruneSwarmVolumes),
		router.NewDeleteRoute(ownapi.PathVolume, r.removeSwarmVolume),
		router.NewPostRoute(ownapi.PathCompareSecret, r.compareSecret),
		router.NewPostRoute(ownapi.PathRotateSecret, r.rotateRoute(state.KindSecret)),
		router.NewPostRoute(ownapi.PathRotateConfig, r.rotateRoute(state.KindConfig)),
	)
}
