package api

import (
	"net/url"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/state/feature"
)

// Route has all that the servers, the client and the access rules know about one method and path. A route that says
// nothing else is for admins only, takes a small JSON body, and is in the audit log unless it reads.
//
// The values are in the files routes_*.go, and must not be changed.
type Route struct {
	// In Path, a segment in braces stands for the ID or name of an object, and one with dots for the rest of the path.
	Method, Path string

	ServedBy Server
	// CatchesUp makes a manager wait until its store has all acknowledged changes, if it reaches a leader.
	CatchesUp bool
	// IfDown ends the error for a named node that is down.
	IfDown string
	// Needs is the feature without which the route is refused, if any. A route that is served ByNamedNode needs it on
	// that node, and any other in the whole swarm.
	Needs *feature.Feature

	Body Body
	// MaxBody replaces the usual limit of 4 MiB, unless it is 0.
	MaxBody int64
	// Streams is set if the response is sent while it is produced, and has no limit.
	Streams bool

	// Publishes is set if the request may ask for a port that a container has just released.
	Publishes bool
	// RecordsUser makes the manager that is called replace the query by ParamUser, ParamVia and ParamAddr.
	RecordsUser bool
	Audit       Audit

	// SocketOnly refuses users with an access file, even admins, because they do not choose which manager answers.
	SocketOnly bool
	// Viewer is nil if the route is not for viewers.
	Viewer   *ViewerRule
	Deployer DeployerRule
}

// Server says who serves a route.
type Server int

const (
	// ByNode is the node that is called, whatever its role.
	ByNode Server = iota
	// ByManager is the manager that is called, even without a leader.
	ByManager
	// ByLeader is the leader. Other managers forward the request.
	ByLeader
	// ByEither is the manager that is called, once it has caught up. Its handler may pass the request to another one.
	ByEither
	// ByNamedNode is the node {id}. A manager passes the request to that node's port in the mesh.
	ByNamedNode
	// ByMeshPort is only that port, which admits managers. The socket does not have the route.
	ByMeshPort
)

// Body says what a server does with the body of a request before the handler runs.
type Body int

const (
	// JSONBody is read within the limit, and so are the lists and values in it.
	JSONBody Body = iota
	// ContentBody is read within the limit. It is the content of a secret or config, which nothing decodes.
	ContentBody
	// RawBody is left to the handler, which has to limit what it reads.
	RawBody
	// ArchiveBody is a RawBody with files, which only the disk limits. It may be answered during the upload.
	ArchiveBody
)

// Audit says how a request appears in the audit log. By default the path's first segment is the kind of object, the
// last one is the verb, and those between them are the object.
type Audit struct {
	// Omit leaves out a request that only reads, or is part of another action.
	Omit bool
	// Verb replaces the last segment.
	Verb string
	// Param is the query parameter that has the object. Its name is also the kind of that object.
	Param string
}

// ViewerRule is what a viewer may ask on a route, and what it gets.
type ViewerRule struct {
	// NeedsLogs admits only viewers with Rights.Logs.
	NeedsLogs bool
	// Params lists the allowed query parameters, separated by spaces.
	Params string
	// Fields lists the visible fields of the response. If it is empty, the response is passed on unchanged.
	Fields allowlist.List
	// InTask replaces the fields above by the rules for Docker's requests to a task's engine (agent/manager/access).
	InTask bool
}

// DeployerRule is what a deployer may ask on a route, and what it gets.
type DeployerRule struct {
	Gets Extent
	// Params lists the allowed query parameters, separated by spaces.
	Params string
}

// Extent is the part of a route that deployers get.
type Extent int

const (
	// Nothing keeps deployers from the route.
	Nothing Extent = iota
	// OwnObjects are those of the deployer's stacks. A handler in agent/manager/control sees no others. Any other route
	// needs a separate handler for deployers, and is not found without one.
	OwnObjects
	// OwnTasks is OwnObjects for a request to a task, which has a small body and may upgrade its connection.
	OwnTasks
	// OwnStack is all of a route that is only about the stack {name}, if that is one of the deployer's.
	OwnStack
	// AsViewer is what a viewer gets.
	AsViewer
	// Everything is for a response that says nothing about any stack.
	Everything
)

var routes []*Route

// define adds a route to Routes.
func define(r Route) *Route {
	routes = append(routes, &r)
	return &r
}

// Routes returns all routes below /meshswarm/. No request matches more than one of them.
func Routes() []*Route { return slices.Clone(routes) }

// String returns the method and the path, such as "GET /meshswarm/stats".
func (r *Route) String() string { return r.Method + " " + r.Path }

// MeshPath returns the path at a node's port in the mesh, for a route that is served ByNamedNode or ByMeshPort.
func (r *Route) MeshPath() string { return strings.TrimPrefix(r.Path, "/meshswarm/nodes/{id}") }

// Request is a method, and an escaped path with its query. It may also be one of Docker's API.
type Request struct{ Method, Path string }

// Request returns a request for a route that names no object. query has names and values of parameters in turn. A
// parameter with an empty value is left out.
func (r *Route) Request(query ...string) Request { return r.For("", query...) }

// For is Request for the object with an ID or name.
func (r *Route) For(object string, query ...string) Request {
	segment := url.PathEscape(object)
	path := strings.NewReplacer("{id}", segment, "{name}", segment).Replace(r.Path)

	values := url.Values{}
	for i := 0; i < len(query); i += 2 {
		if query[i+1] != "" {
			values.Set(query[i], query[i+1])
		}
	}
	return Request{Method: r.Method, Path: path}.withQuery(values)
}

// withQuery adds parameters to a request that has none.
func (r Request) withQuery(values url.Values) Request {
	if len(values) > 0 {
		r.Path += "?" + values.Encode()
	}
	return r
}

// flag returns the value of a parameter that is on or left out.
func flag(on bool) string {
	if on {
		return "1"
	}
	return ""
}
