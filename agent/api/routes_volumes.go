package api

import (
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
)

// The routes about volumes, snapshots and backups.

// RouteVolumes lists the volumes of all nodes.
var RouteVolumes = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/volumes", ServedBy: ByLeader,
	Viewer:   &ViewerRule{Fields: allowlist.Volumes, Params: "filters node size"},
	Deployer: DeployerRule{Gets: OwnObjects, Params: "filters size"},
})

// RouteCreateVolume creates a volume on a node.
var RouteCreateVolume = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/volumes/create", ServedBy: ByLeader,
})

// RoutePruneVolumes removes the unused volumes of all nodes.
var RoutePruneVolumes = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/volumes/prune", ServedBy: ByLeader,
})

// RouteRemoveVolume removes a volume.
var RouteRemoveVolume = define(Route{
	Method: http.MethodDelete, Path: "/meshswarm/volumes/{name}", ServedBy: ByLeader,
})

// RouteVolumeSet returns a volume's holder and copies.
var RouteVolumeSet = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/volumes/{name}/set", ServedBy: ByLeader,
})

// RouteMoveVolume starts to move a volume.
var RouteMoveVolume = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/volumes/{name}/move", ServedBy: ByLeader,
})

// RouteCancelMove cancels a move or a failover.
var RouteCancelMove = define(Route{
	Method: http.MethodDelete, Path: "/meshswarm/volumes/{name}/move", ServedBy: ByLeader,
	Audit: Audit{Verb: "move cancel"},
})

// RouteFailOver starts to restore a lost volume.
var RouteFailOver = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/volumes/{name}/failover", ServedBy: ByLeader,
})

// RouteRestoreVolume starts to roll a volume back in place.
var RouteRestoreVolume = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/volumes/{name}/restore", ServedBy: ByLeader,
})

// RouteSnapshots lists the snapshots on the nodes.
var RouteSnapshots = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/snapshots", ServedBy: ByManager,
	CatchesUp: true,
	Deployer:  DeployerRule{Gets: OwnObjects, Params: "volume reach"},
})

// RouteReadSnapshot returns the files in a snapshot.
var RouteReadSnapshot = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/volumes/{name}/snapshot", ServedBy: ByManager,
	Streams:  true,
	Audit:    Audit{Verb: "snapshot read"},
	Deployer: DeployerRule{Gets: OwnObjects, Params: "id node as wal"},
})

// RouteTakeSnapshot requests a snapshot that is kept.
var RouteTakeSnapshot = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/volumes/{name}/snapshots", ServedBy: ByLeader,
	Audit: Audit{Verb: "snapshot"},
})

// RouteRemoveSnapshot removes a snapshot everywhere.
var RouteRemoveSnapshot = define(Route{
	Method: http.MethodDelete, Path: "/meshswarm/volumes/{name}/snapshots", ServedBy: ByLeader,
	Audit: Audit{Verb: "snapshot remove"},
})

// RouteSpareSnapshot protects a snapshot from retention.
var RouteSpareSnapshot = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/volumes/{name}/spare", ServedBy: ByLeader,
})

// RouteBackup returns the swarm's state as a sealed file.
var RouteBackup = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/backup", ServedBy: ByManager,
	CatchesUp: true,
	Streams:   true,
})

// RouteKeepBackups turns on automatic backups.
var RouteKeepBackups = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/backups", ServedBy: ByLeader,
})

// RouteStopBackups turns off automatic backups.
var RouteStopBackups = define(Route{
	Method: http.MethodDelete, Path: "/meshswarm/backups", ServedBy: ByLeader,
})

// RouteVerifyBackups rehearses a recovery.
var RouteVerifyBackups = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/backups/verify", ServedBy: ByLeader,
	Streams: true,
})

// RouteVerifySchedule sets the time between rehearsals.
var RouteVerifySchedule = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/backups/schedule", ServedBy: ByLeader,
})

// RouteTakeOver makes the swarm the owner of its off-site stores.
var RouteTakeOver = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/backups/take-over", ServedBy: ByLeader,
})
