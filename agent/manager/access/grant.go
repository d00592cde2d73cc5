package access

import (
	ownapi "github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// Defaults of a Request.
const (
	DefaultPort     = ownapi.DefaultAccessPort
	DefaultValidity = ownapi.DefaultValidity
)

// The roles of users. An admin may do everything that a manager's own account may do. A viewer may use only the routes
// that routes.go lists.
const (
	Admin  = ownapi.RoleAdmin
	Viewer = ownapi.RoleViewer
)

type (
	// Rights are who a caller is, and what it may do.
	Rights = ownapi.Rights
	// Request asks for access for one user.
	Request = ownapi.AccessRequest
	// Grant is what a File needs besides the key.
	Grant = ownapi.AccessGrant
	// List has everybody who has access, and the managers' addresses.
	List = ownapi.AccessList
	// Manager is where one manager serves users.
	Manager = ownapi.AccessManager
)

// RightsOf returns what a user may do.
func RightsOf(p *state.User) Rights {
	operates := p.Role == Admin || p.Role == ownapi.RoleDeployer
	return Rights{
		Name: p.Name, Role: p.Role, Logs: operates || p.Logs, Exec: operates || p.Exec, Scope: p.Scope,
		Expires: p.Expires,
	}
}
