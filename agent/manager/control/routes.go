package control

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/server/router"

	ownapi "github.com/meshswarm/meshswarm/agent/api"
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
	add(http.MethodGet, ownapi.PathUsers, http.StatusOK, request.listUsers)
	add(http.MethodPost, ownapi.PathAddUser, http.StatusCreated, request.addUser)
	add(http.MethodPost, ownapi.PathUpdateUser, http.StatusOK, request.updateUser)
	add(http.MethodDelete, ownapi.PathUser, http.StatusNoContent, request.removeUser)
	add(http.MethodGet, ownapi.PathSites, http.StatusOK, request.listSites)
	add(http.MethodGet, ownapi.PathSiteAuthority, http.StatusOK, request.siteAuthority)
	add(http.MethodPost, ownapi.PathRetrySite, http.StatusNoContent, request.retryCertificate)
	add(http.MethodGet, ownapi.PathWebhooks, http.StatusOK, request.listWebhooks)
	add(http.MethodPost, ownapi.PathCreateWebhook, http.StatusCreated, request.createWebhook)
	add(http.MethodPost, ownapi.PathTestWebhook, http.StatusNoContent, request.testWebhook)
	add(http.MethodDelete, ownapi.PathWebhook, http.StatusNoContent, request.removeWebhook)
	add(http.MethodGet, ownapi.PathExplain, http.StatusOK, request.explainService)
	add(http.MethodGet, ownapi.PathEgress, http.StatusOK, request.serviceEgress)
	add(http.MethodPost, ownapi.PathRebalance, http.StatusOK, request.rebalance)
	add(http.MethodGet, ownapi.PathRuns, http.StatusOK, request.listRuns)
	add(http.MethodPost, ownapi.PathRun, http.StatusOK, request.startRun)
	add(http.MethodPost, ownapi.PathCreateOneOff, http.StatusCreated, request.createOneOff)
	add(http.MethodPost, ownapi.PathCreateFiles, http.StatusCreated, request.createFiles)
	add(http.MethodPost, ownapi.PathStartOneOff, http.StatusNoContent, request.startOneOff)
	add(http.MethodPost, ownapi.PathStopOneOff, http.StatusNoContent, request.stopOneOff)
	add(http.MethodDelete, ownapi.PathOneOff, http.StatusNoContent, request.removeOneOff)
	add(http.MethodGet, ownapi.PathDeploys, http.StatusOK, request.listDeploys)
	add(http.MethodDelete, ownapi.PathDeploys, http.StatusNoContent, request.removeDeploys)
	add(http.MethodPost, ownapi.PathSubmitDeploy, http.StatusAccepted, request.submitDeploy)
	add(http.MethodPost, ownapi.PathCheckStack, http.StatusOK, request.checkStack)
	add(http.MethodGet, ownapi.PathDeployProgress, http.StatusOK, request.deployProgress)
	add(http.MethodPost, ownapi.PathStopStack, http.StatusNoContent, request.stopStack)
	add(http.MethodPost, ownapi.PathStartStack, http.StatusNoContent, request.startStack)
	add(http.MethodGet, ownapi.PathStackVolumes, http.StatusOK, request.listStackVolumes)
	add(http.MethodPost, ownapi.PathDiscardVolumes, http.StatusOK, request.discardVolumes)
	add(http.MethodPost, ownapi.PathServiceLogin, http.StatusNoContent, request.renewLogin)
	add(http.MethodPost, ownapi.PathRecordImage, http.StatusNoContent, request.recordImage)
	add(http.MethodPost, ownapi.PathMoveIngress, http.StatusOK, request.moveIngress)
	add(http.MethodGet, ownapi.PathVolumes, http.StatusOK, request.listSwarmVolumes)
	add(http.MethodPost, ownapi.PathCreateVolume, http.StatusCreated, request.createSwarmVolume)
	add(http.MethodPost, ownapi.PathPruneVolumes, http.StatusOK, request.pruneSwarmVolumes)
	add(http.MethodDelete, ownapi.PathVolume, http.StatusNoContent, request.removeSwarmVolume)
	add(http.MethodGet, ownapi.PathVolumeSet, http.StatusOK, request.inspectVolumeSet)
	add(http.MethodPost, ownapi.PathMoveVolume, http.StatusAccepted, request.moveVolume)
	add(http.MethodDelete, ownapi.PathMoveVolume, http.StatusNoContent, request.cancelMove)
	add(http.MethodPost, ownapi.PathFailOver, http.StatusAccepted, request.failOver)
	add(http.MethodPost, ownapi.PathSpareSnapshot, http.StatusNoContent, request.spareSnapshot)
	add(http.MethodPost, ownapi.PathVolumeSnapshots, http.StatusAccepted, request.takeSnapshot)
	add(http.MethodDelete, ownapi.PathVolumeSnapshots, http.StatusAccepted, request.removeSnapshot)
	add(http.MethodPost, ownapi.PathRestoreVolume, http.StatusAccepted, request.restoreInPlace)
	add(http.MethodPost, ownapi.PathBackups, http.StatusOK, request.keepBackups)
	add(http.MethodPost, ownapi.PathVerifySchedule, http.StatusOK, request.scheduleVerification)
	add(http.MethodPost, ownapi.PathTakeOver, http.StatusOK, request.takeOver)
	add(http.MethodDelete, ownapi.PathBackups, http.StatusNoContent, request.stopBackups)
	add(http.MethodPost, ownapi.PathCompareSecret, http.StatusOK, request.compareSecret)
	add(http.MethodPost, ownapi.PathRotated, http.StatusOK, request.wasRotated)
	add(http.MethodPost, ownapi.PathRotateSecret, http.StatusOK, request.rotateSecret)
	add(http.MethodPost, ownapi.PathRotateConfig, http.StatusOK, request.rotateConfig)
	add(http.MethodPost, ownapi.PathShareNetwork, http.StatusNoContent, request.shareNetwork)
	add(http.MethodPost, ownapi.PathShareSecret, http.StatusNoContent, request.shareSecret)
	add(http.MethodPost, ownapi.PathShareConfig, http.StatusNoContent, request.shareConfig)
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
