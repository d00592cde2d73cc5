package api

import (
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/agent/logs"
)

// The routes about whole stacks, and about the secrets, configs and networks that they use.

// RouteDryRun reports which changes would be rejected.
var RouteDryRun = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/dry-run", ServedBy: ByEither,
	Audit:    Audit{Omit: true},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteCheckStack says what the caller may not deploy.
var RouteCheckStack = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/stacks/{name}/check", ServedBy: ByLeader,
	Audit:    Audit{Omit: true},
	Deployer: DeployerRule{Gets: OwnStack},
})

// RouteSubmitDeploy queues a deploy for the leader to carry out.
var RouteSubmitDeploy = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/stacks/{name}/submit", ServedBy: ByLeader,
	MaxBody:     MaxDeployRequest,
	Publishes:   true,
	RecordsUser: true,
	Audit:       Audit{Verb: "deploy"},
	Deployer:    DeployerRule{Gets: OwnStack},
})

// RouteDeployProgress returns the state of a deploy.
var RouteDeployProgress = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/stacks/{name}/progress", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnStack, Params: "number from services"},
})

// RouteDeploys lists a stack's deploys.
var RouteDeploys = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/stacks/{name}/history", ServedBy: ByLeader,
	Viewer:   &ViewerRule{Fields: allowlist.Deploy},
	Deployer: DeployerRule{Gets: OwnStack},
})

// RouteRemoveDeploys deletes a stack's history.
var RouteRemoveDeploys = define(Route{
	Method: http.MethodDelete, Path: "/meshswarm/stacks/{name}/history", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnStack},
})

// RouteStopStack only records the request. The leader then stops the services in the order of their dependencies, and
// state.LabelStackState shows the progress.
var RouteStopStack = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/stacks/{name}/stop", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnStack, Params: "force"},
})

// RouteStartStack starts a stopped stack in the same way.
var RouteStartStack = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/stacks/{name}/start", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnStack},
})

// RouteStackLogs is RouteLogs for one stack.
var RouteStackLogs = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/stacks/{name}/logs", ServedBy: ByManager,
	CatchesUp: true,
	Streams:   true,
	Viewer:    &ViewerRule{NeedsLogs: true, Params: logs.Params},
	Deployer:  DeployerRule{Gets: OwnStack, Params: logs.Params},
})

// RouteStackVolumes lists the volumes that a stack has created or uses.
var RouteStackVolumes = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/stacks/{name}/volumes", ServedBy: ByLeader,
	Deployer: DeployerRule{Gets: OwnStack},
})

// RouteDiscardVolumes removes volumes of a stack.
var RouteDiscardVolumes = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/stacks/{name}/discard", ServedBy: ByLeader,
	Audit:    Audit{Verb: "remove volumes"},
	Deployer: DeployerRule{Gets: OwnStack},
})

// RouteRotated reports whether a rotation has replaced the content in the body.
var RouteRotated = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/stacks/{name}/rotated", ServedBy: ByLeader,
	Body:     ContentBody,
	Deployer: DeployerRule{Gets: OwnStack, Params: "kind of"},
})

// RouteCompareSecret reports whether a secret has the content in the body.
var RouteCompareSecret = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/secrets/{id}/compare", ServedBy: ByLeader,
	Body:     ContentBody,
	Audit:    Audit{Omit: true},
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteSecretFiles lists the files in a version of a project path.
var RouteSecretFiles = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/secrets/{id}/files", ServedBy: ByManager,
	CatchesUp: true,
	Deployer:  DeployerRule{Gets: OwnObjects},
})

// RouteReadSecretFiles returns some of those files as an archive.
var RouteReadSecretFiles = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/secrets/{id}/files", ServedBy: ByManager,
	Streams:  true,
	Deployer: DeployerRule{Gets: OwnObjects},
})

// RouteRotateSecret gives a secret new content.
var RouteRotateSecret = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/secrets/{id}/rotate", ServedBy: ByLeader,
	Body: ContentBody,
})

// RouteRotateConfig gives a config new content.
var RouteRotateConfig = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/configs/{id}/rotate", ServedBy: ByLeader,
	Body: ContentBody,
})

// RouteShareSecret sets a secret's LabelSharedWith.
var RouteShareSecret = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/secrets/{id}/share", ServedBy: ByLeader,
})

// RouteShareConfig sets a config's LabelSharedWith.
var RouteShareConfig = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/configs/{id}/share", ServedBy: ByLeader,
})

// RouteShareNetwork sets a network's LabelSharedWith.
var RouteShareNetwork = define(Route{
	Method: http.MethodPost, Path: "/meshswarm/networks/{id}/share", ServedBy: ByLeader,
})
