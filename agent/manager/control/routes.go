package control

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/server/router"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// request is a request for one of meshswarm's own routes that need only the swarm's state. Its methods are their
// handlers.
type request struct {
	*Backend
	*http.Request
	cluster Cluster
	view    state.View
	// object is the ID or name in the path.
	object string
}

// DockerRoutes returns Docker's swarm routes.
func (b *Backend) DockerRoutes() []router.Route {
	var all []router.Route
	for _, r := range b.routesWithReasons() {
		if strings.HasSuffix(r.Path(), "/logs") {
			r = router.NewRoute(r.Method(), r.Path(), withUntil(r.Handler()))
		}
		all = append(all, r)
	}
	return all
}

// Handlers returns the handlers of meshswarm's own routes that change or explain the swarm.
func (b *Backend) Handlers() map[*api.Route]httputils.APIFunc {
	return map[*api.Route]httputils.APIFunc{
		api.RouteUsers:          b.handler(http.StatusOK, request.listUsers),
		api.RouteAddUser:        b.handler(http.StatusCreated, request.addUser),
		api.RouteUpdateUser:     b.handler(http.StatusOK, request.updateUser),
		api.RouteRemoveUser:     b.handler(http.StatusNoContent, request.removeUser),
		api.RouteSites:          b.handler(http.StatusOK, request.listSites),
		api.RouteSiteAuthority:  b.handler(http.StatusOK, request.siteAuthority),
		api.RouteRetrySite:      b.handler(http.StatusNoContent, request.retryCertificate),
		api.RouteWebhooks:       b.handler(http.StatusOK, request.listWebhooks),
		api.RouteCreateWebhook:  b.handler(http.StatusCreated, request.createWebhook),
		api.RouteTestWebhook:    b.handler(http.StatusNoContent, request.testWebhook),
		api.RouteRemoveWebhook:  b.handler(http.StatusNoContent, request.removeWebhook),
		api.RouteNodePinned:     b.handler(http.StatusOK, request.pinnedTasks),
		api.RouteExplain:        b.handler(http.StatusOK, request.explainService),
		api.RouteEgress:         b.handler(http.StatusOK, request.serviceEgress),
		api.RouteVerdict:        b.handler(http.StatusOK, request.serviceVerdict),
		api.RouteRebalance:      b.handler(http.StatusOK, request.rebalance),
		api.RouteRuns:           b.handler(http.StatusOK, request.listRuns),
		api.RouteRun:            b.handler(http.StatusOK, request.startRun),
		api.RouteCreateOneOff:   b.handler(http.StatusCreated, request.createOneOff),
		api.RouteCreateFiles:    b.handler(http.StatusCreated, request.createFiles),
		api.RouteStartOneOff:    b.handler(http.StatusNoContent, request.startOneOff),
		api.RouteStopOneOff:     b.handler(http.StatusNoContent, request.stopOneOff),
		api.RouteRemoveOneOff:   b.handler(http.StatusNoContent, request.removeOneOff),
		api.RouteDeploys:        b.handler(http.StatusOK, request.listDeploys),
		api.RouteRemoveDeploys:  b.handler(http.StatusNoContent, request.removeDeploys),
		api.RouteSubmitDeploy:   b.handler(http.StatusAccepted, request.submitDeploy),
		api.RouteCheckStack:     b.handler(http.StatusOK, request.checkStack),
		api.RouteDeployProgress: b.handler(http.StatusOK, request.deployProgress),
		api.RoutePlanRollback:   b.handler(http.StatusOK, request.planRollback),
		api.RouteStopStack:      b.handler(http.StatusNoContent, request.stopStack),
		api.RouteStartStack:     b.handler(http.StatusNoContent, request.startStack),
		api.RouteStackVolumes:   b.handler(http.StatusOK, request.listStackVolumes),
		api.RouteDiscardVolumes: b.handler(http.StatusOK, request.discardVolumes),
		api.RouteServiceLogin:   b.handler(http.StatusNoContent, request.renewLogin),
		api.RouteRecordImage:    b.handler(http.StatusNoContent, request.recordImage),
		api.RouteMoveIngress:    b.handler(http.StatusOK, request.moveIngress),
		api.RouteVolumes:        b.handler(http.StatusOK, request.listSwarmVolumes),
		api.RouteCreateVolume:   b.handler(http.StatusCreated, request.createSwarmVolume),
		api.RoutePruneVolumes:   b.handler(http.StatusOK, request.pruneSwarmVolumes),
		api.RouteRemoveVolume:   b.handler(http.StatusNoContent, request.removeSwarmVolume),
		api.RouteVolumeSet:      b.handler(http.StatusOK, request.inspectVolumeSet),
		api.RouteMoveVolume:     b.handler(http.StatusAccepted, request.moveVolume),
		api.RouteCancelMove:     b.handler(http.StatusNoContent, request.cancelMove),
		api.RouteFailOver:       b.handler(http.StatusAccepted, request.failOver),
		api.RouteSpareSnapshot:  b.handler(http.StatusNoContent, request.spareSnapshot),
		api.RouteTakeSnapshot:   b.handler(http.StatusAccepted, request.takeSnapshot),
		api.RouteRemoveSnapshot: b.handler(http.StatusAccepted, request.removeSnapshot),
		api.RouteRestoreVolume:  b.handler(http.StatusAccepted, request.restoreInPlace),
		api.RouteKeepBackups:    b.handler(http.StatusOK, request.keepBackups),
		api.RouteVerifySchedule: b.handler(http.StatusOK, request.scheduleVerification),
		api.RouteTakeOver:       b.handler(http.StatusOK, request.takeOver),
		api.RouteStopBackups:    b.handler(http.StatusNoContent, request.stopBackups),
		api.RouteCompareSecret:  b.handler(http.StatusOK, request.compareSecret),
		api.RouteRotated:        b.handler(http.StatusOK, request.wasRotated),
		api.RouteRotateSecret:   b.handler(http.StatusOK, request.rotateSecret),
		api.RouteRotateConfig:   b.handler(http.StatusOK, request.rotateConfig),
		api.RouteShareNetwork:   b.handler(http.StatusNoContent, request.shareNetwork),
		api.RouteShareSecret:    b.handler(http.StatusNoContent, request.shareSecret),
		api.RouteShareConfig:    b.handler(http.StatusNoContent, request.shareConfig),
	}
}

// handler responds with a status and the result of answer as JSON, or with its error.
func (b *Backend) handler(status int, answer func(request) (any, error)) httputils.APIFunc {
	return func(_ context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		c, v, err := b.View()
		if err != nil {
			return err
		}
		switch out, err := answer(request{b, r, c, v, cmp.Or(vars["id"], vars["name"])}); {
		case err != nil:
			return err
		case status != http.StatusNoContent:
			return httputils.WriteJSON(w, status, out)
		}
		w.WriteHeader(status)
		return nil
	}
}
