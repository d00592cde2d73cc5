package control

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// managersAt returns where the managers serve users, by name.
func managersAt(v state.View, port uint16) []access.Manager {
	all := []access.Manager{}
	for _, n := range v.Nodes() {
		if host, _, err := net.SplitHostPort(n.ControlAddr); err == nil && n.Spec.Role == swarm.NodeRoleManager {
			all = append(all, access.Manager{Name: n.Name(), Addr: net.JoinHostPort(host, strconv.Itoa(int(port)))})
		}
	}
	slices.SortFunc(all, func(a, b access.Manager) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// checkNewUser returns why the swarm cannot grant a request.
func checkNewUser(v state.View, req *access.Request) error {
	a := v.Access()
	switch {
	case a == nil:
		return checkAccessPort(v, cmp.Or(req.Port, api.DefaultAccessPort))
	case slices.ContainsFunc(a.Users, func(p state.User) bool { return p.Name == req.Name }):
		return apierr.Conflict("%s has access already: renew or change it with `meshswarm access update %[1]s`; for a "+
			"new file, first run `meshswarm access rm %[1]s`", req.Name)
	case len(a.Users) >= state.MaxUsers:
		return apierr.Conflict("%d users have access, which is the limit: remove one", len(a.Users))
	case req.Port != 0 && req.Port != a.Port:
		return apierr.Conflict("the managers serve users on port %d: it can change only while nobody has access",
			a.Port)
	}
	return nil
}

// The ports that services get if they name none.
const firstAssignedPort, lastAssignedPort = 30000, 32767

// checkAccessPort refuses a port that the swarm uses.
func checkAccessPort(v state.View, port uint16) error {
	if port >= firstAssignedPort && port <= lastAssignedPort {
		return apierr.Invalid("ports %d to %d are for services: choose another with --port", firstAssignedPort,
			lastAssignedPort)
	}
	for _, n := range v.Nodes() {
		if strings.HasSuffix(n.ControlAddr, ":"+strconv.Itoa(int(port))) {
			return apierr.Invalid("port %d is the control port of %s: choose another with --port", port, n.Name())
		}
		if port < n.MinPort && n.Spec.Role == swarm.NodeRoleManager {
			return apierr.Invalid("%s may not open ports below %d: choose another with --port", n.Name(), n.MinPort)
		}
	}
	if err := checkPortConflicts(v, "", []swarm.PortConfig{{PublishedPort: uint32(port)}}); err != nil {
		return apierr.Invalid("%w: choose another with --port", err)
	}
	return nil
}

// grantAccess adds a user to c, and the authority before the first one.
func grantAccess(c *state.Cluster, req *access.Request, creator string, now time.Time) (g access.Grant, err error) {
	if c.Access == nil {
		c.Access = &state.Access{Port: cmp.Or(req.Port, api.DefaultAccessPort)}
		if c.Access.Cert, c.Access.Key, err = access.NewAuthority(now); err != nil {
			return g, err
		}
	}
	authority, err := access.ParseAuthority(c.Access.Cert, c.Access.Key)
	if err != nil {
		return g, err
	}
	p := state.User{
		Name: req.Name, Role: req.Role, Logs: req.Logs, Exec: req.Exec, Hosts: req.Hosts, Scope: req.Scope,
		CreatedBy: creator, Created: now.UTC(), Expires: now.Add(req.Validity).UTC(),
	}
	var cert []byte
	cert, p.Fingerprint, err = authority.Sign([]byte(req.CSR), p.Name, p.Created, p.Expires)
	if errors.Is(err, access.ErrRequest) {
		err = apierr.Invalid("%w", err)
	}
	c.Access.Users = append(c.Access.Users, p)
	return access.Grant{User: p, CA: string(c.Access.Cert), Cert: string(cert), Port: c.Access.Port}, err
}

func (r request) listUsers() (any, error) {
	list := access.List{Users: []state.User{}, Managers: []access.Manager{}}
	if a := r.view.Access(); a != nil {
		list = access.List{Users: a.Users, Managers: managersAt(r.view, a.Port)}
	}
	return list, nil
}

func (r request) addUser() (any, error) {
	var req access.Request
	if err := httputils.ReadJSON(r.Request, &req); err != nil {
		return nil, err
	}
	if err := req.Check(); err != nil {
		return nil, apierr.Invalid("%w", err)
	}
	var grant access.Grant
	engines := r.askEnginesOnce()
	err := r.transaction(func(_ Cluster, v state.View) (ops []state.Op, err error) {
		if err := cmp.Or(checkNewUser(v, &req), checkScopeLimits(req.Scope)); err != nil {
			return nil, err
		}
		c := v.Cluster().Clone()
		var warnings []string
		if req.Scope != nil {
			if c.Owners, warnings, err = admitDeployer(v, nil, req.Scope, req.Force, engines); err != nil {
				return nil, err
			}
		}
		creator := reason.Clip(r.URL.Query().Get(api.ParamUser), 64)
		if grant, err = grantAccess(c, &req, creator, r.Now().Truncate(time.Second)); err != nil {
			return nil, err
		}
		grant.Managers, grant.Warnings = managersAt(v, grant.Port), warnings
		if req.Scope != nil {
			warnings, err = reviewConfinement(v, c.Access.Users, req.Force, req.Scope)
			grant.Warnings = append(grant.Warnings, warnings...)
		}
		return []state.Op{updateOp(c)}, err
	})
	if err != nil {
		return nil, err
	}
	if err := r.reconfine(req.Scope); err != nil { // an error would leave a user without a file
		grant.Warnings = append(grant.Warnings, fmt.Sprintf("warning: %v; %s", err, reconfineAgain(req.Name)))
	}
	return grant, nil
}

// removeUser revokes a user's access. Removing the last user also deletes the authority, and the managers close their
// ports for users.
func (r request) removeUser() (any, error) {
	named := func(p state.User) bool { return p.Name == r.object }
	err := r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		if a := v.Access(); a == nil || !slices.ContainsFunc(a.Users, named) {
			return nil, apierr.NotFound("%s has no access: see `meshswarm access ls`", r.object)
		}
		c := v.Cluster().Clone()
		c.Access.Users = slices.DeleteFunc(c.Access.Users, named)
		if len(c.Access.Users) == 0 {
			c.Access = nil
		}
		return []state.Op{updateOp(c)}, nil
	})
	return nil, err
}
