package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

// The roles of users.
const (
	// RoleAdmin may do what the account of a manager may do.
	RoleAdmin = "admin"
	// RoleViewer may read the fields that agent/api/allowlist lists.
	RoleViewer = "viewer"
	// RoleDeployer may deploy and operate the stacks of Rights.Scope, and sees nothing of the others.
	RoleDeployer = "deployer"
)

// Rights are who a caller is, and what it may do. Admins and deployers always have Logs and Exec.
type Rights struct {
	Name string `json:"Name"`
	Role string `json:"Role"`
	// Logs allows reading the logs of tasks, and Exec running commands in them.
	Logs bool `json:"Logs"`
	Exec bool `json:"Exec"`
	// Scope is set for a deployer.
	Scope *state.Scope `json:"Scope,omitempty"`
	// Expires is when a user's access ends. It is zero for other callers, and is ignored in an AccessRequest.
	Expires time.Time `json:"Expires,omitzero"`
}

// Defaults and limits of an AccessRequest.
const (
	DefaultAccessPort = 2378
	DefaultValidity   = 365 * 24 * time.Hour
	MinValidity       = time.Minute
	MaxValidity       = 10 * DefaultValidity
	MaxHosts          = 9
)

// AccessRequest asks for access for one user.
type AccessRequest struct {
	Rights
	// CSR is the request of access.NewKey. The key stays with the client.
	CSR      string        `json:"CSR"`
	Validity time.Duration `json:"Validity"`
	// Port is where managers serve users. 0 is the present one, or DefaultAccessPort for the first user.
	Port uint16 `json:"Port,omitempty"`
	// Hosts are names and IP addresses that the managers' certificates need besides their own.
	Hosts []string `json:"Hosts,omitempty"`
	// Force adds a deployer even if its stacks already have access to a node or to another stack, or if its
	// state.Confinement replaces their tasks.
	Force bool `json:"Force,omitempty"`
}

// AccessGrant is what an access.File needs besides the key.
type AccessGrant struct {
	User state.User `json:"Person"`
	// CA and Cert are PEM.
	CA       string          `json:"CA"`
	Cert     string          `json:"Cert"`
	Port     uint16          `json:"Port"`
	Managers []AccessManager `json:"Managers"`
	// Warnings lists what Force has accepted.
	Warnings []string `json:"Warnings,omitempty"`
}

// AccessList has everybody who has access, in the order in which they got it. Managers is empty if nobody has.
type AccessList struct {
	Users    []state.User    `json:"People"`
	Managers []AccessManager `json:"Managers"`
}

// AccessManager is where one manager serves users.
type AccessManager struct {
	Name string `json:"Name"`
	// Addr is host:port.
	Addr string `json:"Addr"`
}

var (
	userName = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9_.@+-]*$`)
	hostName = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9_-]*(\.[a-zA-Z0-9_-]+)*$`)
)

const maxName, maxHost = 64, 253

// ValidHost reports whether a text is a host name.
func ValidHost(host string) bool { return len(host) <= maxHost && hostName.MatchString(host) }

// Check returns what is wrong with the request, apart from its CSR.
func (r *AccessRequest) Check() error {
	switch {
	case len(r.Name) > maxName || !userName.MatchString(r.Name):
		return fmt.Errorf("invalid name %.80q: write up to %d letters, digits and _.@+-, first a letter or digit",
			r.Name, maxName)
	case r.Role != RoleAdmin && r.Role != RoleViewer && r.Role != RoleDeployer:
		return fmt.Errorf("invalid role %.80q: write %s, %s or %s", r.Role, RoleViewer, RoleDeployer, RoleAdmin)
	case checkValidity(r.Validity) != nil:
		return checkValidity(r.Validity)
	case len(r.Hosts) > MaxHosts:
		return fmt.Errorf("at most %d addresses are possible", MaxHosts)
	}
	for _, host := range r.Hosts {
		if net.ParseIP(host) == nil && !ValidHost(host) {
			return fmt.Errorf("invalid address %.80q: write a host name or an IP address", host)
		}
	}
	return r.checkScope()
}

func checkValidity(d time.Duration) error {
	if d < MinValidity || d > MaxValidity {
		return errors.New("access lasts from a minute to ten years: write a time such as 8h or 720h")
	}
	return nil
}

// Self returns what the caller may do.
func (c Client) Self(ctx context.Context) (Rights, error) {
	return Ask[Rights](ctx, c, RouteSelf.Request())
}

// Users lists the users who have access.
func (c Client) Users(ctx context.Context) (AccessList, error) {
	return Ask[AccessList](ctx, c, RouteUsers.Request())
}

// AddUser gives a user access.
func (c Client) AddUser(ctx context.Context, r AccessRequest) (AccessGrant, error) {
	return call[AccessGrant](ctx, c, RouteAddUser.Request(), r)
}

// RemoveUser revokes a user's access.
func (c Client) RemoveUser(ctx context.Context, name string) error {
	return c.command(ctx, RouteRemoveUser.For(name))
}
