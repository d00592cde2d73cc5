package api

import (
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
)

// The routes about one node. In those that name a node, the ID "self" means the node that is called, which needs no
// manager and no swarm.

const upgradeLater = "upgrade it when it is back"

// RouteMachine describes the node's process and machine.
var RouteMachine = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/machine", ServedBy: ByNode,
	Viewer:   &ViewerRule{Fields: allowlist.Machine},
	Deployer: DeployerRule{Gets: AsViewer},
})

// RouteEngine returns the address of the node's container engine.
var RouteEngine = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/engine", ServedBy: ByNode,
})

// RoutePeers reports which nodes this one reaches through the mesh.
var RoutePeers = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/peers", ServedBy: ByNode,
})

// RouteManagers reports which managers answer. The manager that is called asks the others.
var RouteManagers = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/managers", ServedBy: ByEither,
})

// RouteAuthority reports whether a manager reaches the external CAs.
var RouteAuthority = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/authority", ServedBy: ByNode,
})

// RouteDown stops the node and its tasks.
var RouteDown = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/down", ServedBy: ByNode,
	SocketOnly: true,
})

// RouteNodeLog returns a node's log.
var RouteNodeLog = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/nodes/{id}/log", ServedBy: ByNamedNode,
	Streams: true,
	IfDown:  `its log is the file "log" in its data directory`,
})

// RouteNodePinned lists the tasks of a node that no other node can run.
var RouteNodePinned = define(Route{Method: http.MethodGet, Path: "/meshswarm/pinned/{id}", ServedBy: ByLeader})

// RouteNodeAudit returns a node's audit log.
var RouteNodeAudit = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/nodes/{id}/audit", ServedBy: ByNamedNode,
	IfDown: "its entries are in the file " + AuditFile + " in its data directory",
})

// RouteNodeProgram describes a node's binary, or returns it.
var RouteNodeProgram = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/nodes/{id}/program", ServedBy: ByNamedNode,
	Body:    RawBody,
	Streams: true,
	IfDown:  upgradeLater,
})

// RouteSendProgram stores a binary for an upgrade.
var RouteSendProgram = define(Route{
	Method: http.MethodPut, Path: "/meshswarm/nodes/{id}/program", ServedBy: ByNamedNode,
	Body:   RawBody,
	IfDown: upgradeLater,
	Audit:  Audit{Verb: "program upload"},
})

// RouteRemovePrograms removes the stored binaries.
var RouteRemovePrograms = define(Route{
	Method: http.MethodDelete, Path: "/meshswarm/nodes/{id}/program", ServedBy: ByNamedNode,
	Body:   RawBody,
	IfDown: upgradeLater,
	Audit:  Audit{Verb: "program cleanup"},
})

// RouteNodeUpgrade begins an upgrade.
var RouteNodeUpgrade = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/nodes/{id}/upgrade", ServedBy: ByNamedNode,
	IfDown: upgradeLater,
})

// RouteNodeExport returns a node's volume as an archive.
var RouteNodeExport = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/nodes/{id}/export", ServedBy: ByNamedNode,
	Streams: true,
	IfDown:  "its volumes cannot be read",
	Audit:   Audit{Param: "volume"},
})

// RouteNodeImport creates a volume from an archive.
var RouteNodeImport = define(Route{
	Method: http.MethodPut, Path: "/meshswarm/nodes/{id}/import", ServedBy: ByNamedNode,
	Body:   ArchiveBody,
	IfDown: "choose another one with --node",
	Audit:  Audit{Param: "volume"},
})

// RouteNodeCheck reports what a node has, and what it cannot provide.
var RouteNodeCheck = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/nodes/{id}/check", ServedBy: ByNamedNode,
	IfDown:   "it cannot say what it has",
	Audit:    Audit{Omit: true},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteNodeDoctor checks a node's machine.
var RouteNodeDoctor = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/nodes/{id}/doctor", ServedBy: ByNamedNode,
	IfDown: "it cannot check its machine",
})

// RouteNodeDF reports what takes the space of a node's disks.
var RouteNodeDF = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/nodes/{id}/df", ServedBy: ByNamedNode,
	IfDown: "it cannot measure its disk",
})

// RouteNodePrune removes a node's build cache and unneeded images.
var RouteNodePrune = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/nodes/{id}/prune", ServedBy: ByNamedNode,
	IfDown: "nothing can be removed there",
})

// RouteNodeLogs is RouteLogs for one node. It also takes "stack" and "stack-id".
var RouteNodeLogs = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/nodes/{id}/logs", ServedBy: ByMeshPort,
	Streams: true,
})

// RouteNodeRefusals lists what a node has refused the service in the parameter "service".
var RouteNodeRefusals = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/nodes/{id}/refusals", ServedBy: ByMeshPort,
})

// RouteNodeRehearse starts a database from a backup, for RouteVerifyBackups.
var RouteNodeRehearse = define(Route{
	Method: http.MethodPut, Path: "/meshswarm/nodes/{id}/rehearse", ServedBy: ByMeshPort,
	Body: ArchiveBody,
})
