package api

import (
	"net/url"
	"strings"
)

// The paths of the routes. A segment in braces stands for the ID or name of an object, and one with dots for the rest
// of the path. The methods of Client describe the routes.
const (
	PathMachine   = "/meshswarm/machine"
	PathEngine    = "/meshswarm/engine"
	PathPeers     = "/meshswarm/peers"
	PathManagers  = "/meshswarm/managers"
	PathAuthority = "/meshswarm/authority"
	PathDown      = "/meshswarm/down"
	PathBackup    = "/meshswarm/backup"
	PathState     = "/meshswarm/state"
	PathIndex     = "/meshswarm/index"

	PathStats        = "/meshswarm/stats"
	PathServiceStats = "/meshswarm/stats/services/{id}"
	PathNodeStats    = "/meshswarm/stats/nodes/{id}"
	PathMetrics      = "/meshswarm/metrics"

	// Below PathNode, the ID "self" means the node that answers. That needs no manager and no swarm.
	PathNode        = "/meshswarm/nodes/{id}"
	PathNodeLog     = PathNode + "/log"
	PathNodeAudit   = PathNode + "/audit"
	PathNodeProgram = PathNode + "/program"
	PathNodeUpgrade = PathNode + "/upgrade"
	PathNodeExport  = PathNode + "/export"
	PathNodeImport  = PathNode + "/import"
	PathNodeCheck   = PathNode + "/check"
	PathNodeDoctor  = PathNode + "/doctor"
	PathNodeDF      = PathNode + "/df"
	PathNodePrune   = PathNode + "/prune"
	PathTask        = "/meshswarm/tasks/{id}/{path...}"

	PathResolve = "/meshswarm/networks/{id}/resolve"

	PathDryRun        = "/meshswarm/dry-run"
	PathExplain       = "/meshswarm/services/{id}/explain"
	PathRebalance     = "/meshswarm/services/{id}/rebalance"
	PathRun           = "/meshswarm/services/{id}/run"
	PathRuns          = "/meshswarm/runs"
	PathMoveIngress   = "/meshswarm/ingress/move"
	PathCompareSecret = "/meshswarm/secrets/{id}/compare"
	PathSecretFiles   = "/meshswarm/secrets/{id}/files"
	PathRotateSecret  = "/meshswarm/secrets/{id}/rotate"
	PathRotateConfig  = "/meshswarm/configs/{id}/rotate"

	PathVolumes       = "/meshswarm/volumes"
	PathVolume        = "/meshswarm/volumes/{name}"
	PathVolumeSet     = PathVolume + "/set"
	PathMoveVolume    = PathVolume + "/move"
	PathFailOver      = PathVolume + "/failover"
	PathSnapshot      = PathVolume + "/snapshot"
	PathSpareSnapshot = PathVolume + "/spare"
	PathSnapshots     = "/meshswarm/snapshots"
	PathCreateVolume  = "/meshswarm/volumes/create"
	PathPruneVolumes  = "/meshswarm/volumes/prune"

	PathVolumeSnapshots = PathVolume + "/snapshots"
	PathRestoreVolume   = PathVolume + "/restore"
	PathBackups         = "/meshswarm/backups"

	PathSites         = "/meshswarm/sites"
	PathSiteAuthority = "/meshswarm/sites/authority"
	PathRetrySite     = "/meshswarm/sites/{name}/retry"

	PathSelf    = "/meshswarm/access/self"
	PathUsers   = "/meshswarm/access"
	PathUser    = PathUsers + "/{name}"
	PathAddUser = PathUsers + "/create"
)

// IndexHeader has the index of the leader's store, in the response for PathIndex and in responses to other managers.
const IndexHeader = "X-Meshswarm-Index"

// Path returns the path of a route for the object with an ID or name, if the route is about one. query has names and
// values of parameters in turn; a parameter with an empty value is left out.
func Path(route, object string, query ...string) string {
	path := strings.NewReplacer("{id}", url.PathEscape(object), "{name}", url.PathEscape(object)).Replace(route)
	values := url.Values{}
	for i := 0; i < len(query); i += 2 {
		if query[i+1] != "" {
			values.Set(query[i], query[i+1])
		}
	}
	return strings.TrimSuffix(path+"?"+values.Encode(), "?")
}

// flag returns the value of a parameter that is on or left out.
func flag(on bool) string {
	if on {
		return "1"
	}
	return ""
}
