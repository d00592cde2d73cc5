package access

import (
	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// Defaults of a Request.
const (
	DefaultPort     = api.DefaultAccessPort
	DefaultValidity = api.DefaultValidity
)

// The roles of users. An admin may do everything that a manager's own account may do. A viewer may use only the routes
// that routes.go lists.
const (
	Admin  = api.RoleAdmin
	Viewer = api.RoleViewer
)

type (
	// Rights are who a caller is, and what it may do.
	Rights = api.Rights
	// Request asks for access for one user.
	Request = api.AccessRequest
	// Grant is what a File needs besides the key.
	Grant = api.AccessGrant
	// List has everybody who has access, and the managers' addresses.
	List = api.AccessList
	// Manager is where one manager serves users.
	Manager = api.AccessManager
)

// RightsOf returns what a user may do.
func RightsOf(p *state.User) Rights {
	operates := p.Role == Admin || p.Role == api.RoleDeployer
	return Rights{
		Name: p.Name, Role: p.Role, Logs: operates || p.Logs, Exec: operates || p.Exec, Scope: p.Scope,
		Expires: p.Expires,
	}
}
