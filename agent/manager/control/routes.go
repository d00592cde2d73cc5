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

// Routes returns the routes that b answers: Docker's swarm routes, and meshswarm's own that change or explain the
// swarm.
func (b *Backend) Routes() []router.Route {
	var all []router.Route
	for _, r := range b.dockerRoutes() {
		if strings.HasSuffix(r.Path(), "/logs") {
			r = router.NewRoute(r.Method(), r.Path(), withUntil(r.Handler()))
		}
		all = append(all, r)
	}
	add := func(method, path string, status int, answer func(request) (any, error)) {
		all = append(all, router.NewRoute(method, path, b.handler(status, answer)))
	}
	add(http.MethodGet, api.PathUsers, http.StatusOK, request.listUsers)
	add(http.MethodPost, api.PathAddUser, http.StatusCreated, request.addUser)
	add(http.MethodPost, api.PathUpdateUser, http.StatusOK, request.updateUser)
	add(http.MethodDelete, api.PathUser, http.StatusNoContent, request.removeUser)
	add(http.MethodGet, api.PathSites, http.StatusOK, request.listSites)
	add(http.MethodGet, api.PathSiteAuthority, http.StatusOK, request.siteAuthority)
	add(http.MethodPost, api.PathRetrySite, http.StatusNoContent, request.retryCertificate)
	add(http.MethodGet, api.PathWebhooks, http.StatusOK, request.listWebhooks)
	add(http.MethodPost, api.PathCreateWebhook, http.StatusCreated, request.createWebhook)
	add(http.MethodPost, api.PathTestWebhook, http.StatusNoContent, request.testWebhook)
	add(http.MethodDelete, api.PathWebhook, http.StatusNoContent, request.removeWebhook)
	add(http.MethodGet, api.PathExplain, http.StatusOK, request.explainService)
	add(http.MethodGet, api.PathEgress, http.StatusOK, request.serviceEgress)
	add(http.MethodPost, api.PathRebalance, http.StatusOK, request.rebalance)
	add(http.MethodGet, api.PathRuns, http.StatusOK, request.listRuns)
	add(http.MethodPost, api.PathRun, http.StatusOK, request.startRun)
	add(http.MethodPost, api.PathCreateOneOff, http.StatusCreated, request.createOneOff)
	add(http.MethodPost, api.PathCreateFiles, http.StatusCreated, request.createFiles)
	add(http.MethodPost, api.PathStartOneOff, http.StatusNoContent, request.startOneOff)
	add(http.MethodPost, api.PathStopOneOff, http.StatusNoContent, request.stopOneOff)
	add(http.MethodDelete, api.PathOneOff, http.StatusNoContent, request.removeOneOff)
	add(http.MethodGet, api.PathDeploys, http.StatusOK, request.listDeploys)
	add(http.MethodDelete, api.PathDeploys, http.StatusNoContent, request.removeDeploys)
	add(http.MethodPost, api.PathSubmitDeploy, http.StatusAccepted, request.submitDeploy)
	add(http.MethodPost, api.PathCheckStack, http.StatusOK, request.checkStack)
	add(http.MethodGet, api.PathDeployProgress, http.StatusOK, request.deployProgress)
	add(http.MethodPost, api.PathStopStack, http.StatusNoContent, request.stopStack)
	add(http.MethodPost, api.PathStartStack, http.StatusNoContent, request.startStack)
	add(http.MethodGet, api.PathStackVolumes, http.StatusOK, request.listStackVolumes)
	add(http.MethodPost, api.PathDiscardVolumes, http.StatusOK, request.discardVolumes)
	add(http.MethodPost, api.PathServiceLogin, http.StatusNoContent, request.renewLogin)
	add(http.MethodPost, api.PathRecordImage, http.StatusNoContent, request.recordImage)
	add(http.MethodPost, api.PathMoveIngress, http.StatusOK, request.moveIngress)
	add(http.MethodGet, api.PathVolumes, http.StatusOK, request.listSwarmVolumes)
	add(http.MethodPost, api.PathCreateVolume, http.StatusCreated, request.createSwarmVolume)
	add(http.MethodPost, api.PathPruneVolumes, http.StatusOK, request.pruneSwarmVolumes)
	add(http.MethodDelete, api.PathVolume, http.StatusNoContent, request.removeSwarmVolume)
	add(http.MethodGet, api.PathVolumeSet, http.StatusOK, request.inspectVolumeSet)
	add(http.MethodPost, api.PathMoveVolume, http.StatusAccepted, request.moveVolume)
	add(http.MethodDelete, api.PathMoveVolume, http.StatusNoContent, request.cancelMove)
	add(http.MethodPost, api.PathFailOver, http.StatusAccepted, request.failOver)
	add(http.MethodPost, api.PathSpareSnapshot, http.StatusNoContent, request.spareSnapshot)
	add(http.MethodPost, api.PathVolumeSnapshots, http.StatusAccepted, request.takeSnapshot)
	add(http.MethodDelete, api.PathVolumeSnapshots, http.StatusAccepted, request.removeSnapshot)
	add(http.MethodPost, api.PathRestoreVolume, http.StatusAccepted, request.restoreInPlace)
	add(http.MethodPost, api.PathBackups, http.StatusOK, request.keepBackups)
	add(http.MethodPost, api.PathVerifySchedule, http.StatusOK, request.scheduleVerification)
	add(http.MethodPost, api.PathTakeOver, http.StatusOK, request.takeOver)
	add(http.MethodDelete, api.PathBackups, http.StatusNoContent, request.stopBackups)
	add(http.MethodPost, api.PathCompareSecret, http.StatusOK, request.compareSecret)
	add(http.MethodPost, api.PathRotated, http.StatusOK, request.wasRotated)
	add(http.MethodPost, api.PathRotateSecret, http.StatusOK, request.rotateSecret)
	add(http.MethodPost, api.PathRotateConfig, http.StatusOK, request.rotateConfig)
	add(http.MethodPost, api.PathShareNetwork, http.StatusNoContent, request.shareNetwork)
	add(http.MethodPost, api.PathShareSecret, http.StatusNoContent, request.shareSecret)
	add(http.MethodPost, api.PathShareConfig, http.StatusNoContent, request.shareConfig)
	return all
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
