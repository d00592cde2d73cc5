package apiserver

import (
	"context"
	"maps"
	"net/http"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
)

// ownRoutes returns the socket's routes below /meshswarm/.
func (s *Server) ownRoutes() []route {
	handlers := s.backend.Handlers()
	maps.Copy(handlers, s.ownHandlers())
	for r := range s.nodeHandlers {
		if r.ServedBy == api.ByNamedNode {
			handlers[r] = s.onNode(r)
		}
	}

	var out []route
	for _, r := range api.Routes() {
		handler := handlers[r]
		if handler == nil {
			continue
		}
		if r.CatchesUp {
			handler = s.leader.caughtUp(handler)
		}
		out = append(out, newRoute(*r, handler))
	}
	return out
}

// ownHandlers returns the handlers that need more than the store. The others are in agent/manager/control.
func (s *Server) ownHandlers() map[*api.Route]httputils.APIFunc {
	return map[*api.Route]httputils.APIFunc{
		api.RouteDown:            s.down,
		api.RouteMachine:         s.describeMachine,
		api.RoutePeers:           s.probePeers,
		api.RouteManagers:        s.probeManagers,
		api.RouteStats:           s.getStats,
		api.RouteServiceStats:    s.serviceStats,
		api.RouteNodeStats:       s.nodeStats,
		api.RouteMetrics:         s.swarmMetrics,
		api.RouteLogs:            s.searchLogs,
		api.RouteStackLogs:       s.searchLogs,
		api.RouteSelf:            s.describeCaller,
		api.RouteAuthority:       s.probeCA,
		api.RouteEngine:          s.engineAddr,
		api.RouteBackup:          s.backup,
		api.RouteVerifyBackups:   s.verifyBackups,
		api.RouteSnapshots:       snapshotRoutes{s}.list,
		api.RouteReadSnapshot:    snapshotRoutes{s}.read,
		api.RouteSecretFiles:     s.listProjectFiles,
		api.RouteReadSecretFiles: s.readProjectFiles,
		api.RouteIndex:           s.leader.index,
		api.RouteDryRun:          s.dryRun,
		api.RouteResolve:         networkProxy{s}.resolve,
		api.RouteState:           s.digest,
		api.RouteKnownTag:        s.knownTag,
		api.RoutePlanBuild:       s.planBuild,
		api.RouteBaseImages:      s.provideBases,
		api.RouteTagBuild:        s.tagBuild,
		api.RouteUploadIndex:     s.uploadIndex,
		api.RouteTaskGet:         s.proxyTask,
		api.RouteTaskHead:        s.proxyTask,
		api.RouteTaskPost:        s.proxyTask,
		api.RouteTaskPut:         s.proxyTask,
	}
}

// nodeHandler answers a request about this node itself.
type nodeHandler func(ctx context.Context, w http.ResponseWriter, r *http.Request) error

// allNodeHandlers returns the handlers of the routes that are served api.ByNamedNode or api.ByMeshPort.
func (s *Server) allNodeHandlers() map[*api.Route]nodeHandler {
	return map[*api.Route]nodeHandler{
		api.RouteNodeLog:        s.serveLog,
		api.RouteNodeLogs:       s.serveNodeLogs,
		api.RouteNodeRefusals:   s.serveRefusals,
		api.RouteNodeAudit:      s.serveAudit,
		api.RouteNodeProgram:    s.serveProgram,
		api.RouteSendProgram:    s.serveProgram,
		api.RouteRemovePrograms: s.serveProgram,
		api.RouteNodeUpgrade:    s.serveUpgrade,
		api.RouteNodeCheck:      s.serveCheck,
		api.RouteNodeDoctor:     s.serveDoctor,
		api.RouteNodeDF:         s.serveDiskUsage,
		api.RouteNodePrune:      s.servePrune,
		api.RouteNodeRehearse:   s.serveRehearse,
		api.RouteNodeExport:     s.serveArchive,
		api.RouteNodeImport:     s.serveArchive,
	}
}

// deployerHandlers returns the handlers that replace ownHandlers and allNodeHandlers for deployers, who get
// api.OwnObjects or api.OwnTasks. Each one has to keep to the caller's scope.
func (s *Server) deployerHandlers() map[*api.Route]httputils.APIFunc {
	return map[*api.Route]httputils.APIFunc{
		api.RouteNodeCheck:       s.checkOwnData,
		api.RouteTaskGet:         s.proxyOwnTask,
		api.RouteTaskHead:        s.proxyOwnTask,
		api.RouteTaskPost:        s.proxyOwnTask,
		api.RouteSecretFiles:     s.listProjectFiles,
		api.RouteReadSecretFiles: s.readProjectFiles,
		api.RouteStats:           s.getOwnStats,
		api.RouteServiceStats:    s.getOwnServiceStats,
		api.RouteDryRun:          s.dryRunOwn,
		api.RouteSnapshots:       snapshotRoutes{s}.list,
		api.RouteReadSnapshot:    snapshotRoutes{s}.read,
		api.RouteKnownTag:        s.knownTag,
		api.RoutePlanBuild:       s.planBuild,
		api.RouteBaseImages:      s.provideBases,
		api.RouteTagBuild:        s.tagBuild,
		api.RouteUploadIndex:     s.uploadIndex,
	}
}
