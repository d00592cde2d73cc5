package control

import (
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// updateUser changes a user in place. The certificate only names its holder, so the user's file stays valid.
func (r request) updateUser() (any, error) {
	var update api.AccessUpdate
	if err := httputils.ReadJSON(r.Request, &update); err != nil {
		return nil, err
	}
	var out api.AccessUpdated
	var before *state.Scope
	engines := r.askEnginesOnce()
	err := r.transaction(func(_ Cluster, v state.View) (_ []state.Op, err error) {
		c := v.Cluster().Clone()
		user := findUser(c.Access, r.object)
		if user == nil {
			return nil, apierr.NotFound("%s has no access: see `meshswarm access ls`", r.object)
		}
		before = user.Scope
		if *user, err = update.Apply(*user, r.Now().Truncate(time.Second)); err != nil {
			return nil, apierr.Invalid("%w", err)
		}
		out = api.AccessUpdated{User: *user}
		if user.Scope == nil {
			return []state.Op{updateOp(c)}, nil
		}
		if err := checkScopeLimits(user.Scope); err != nil {
			return nil, err
		}
		if c.Owners, out.Warnings, err = admitDeployer(v, before, user.Scope, update.Force, engines); err != nil {
			return nil, err
		}
		warnings, err := reviewConfinement(v, c.Access.Users, update.Force, before, user.Scope)
		out.Warnings = append(out.Warnings, warnings...)
		return []state.Op{updateOp(c)}, err
	})
	if err != nil {
		return nil, err
	}
	if err := r.reconfine(before, out.User.Scope); err != nil {
		return nil, fmt.Errorf("%s has been changed, but %w; %s", r.object, err, reconfineAgain(r.object))
	}
	return out, nil
}

func reconfineAgain(user string) string {
	return "to try again, run `meshswarm access update --force " + user + "`"
}

// findUser returns the user with a name, or nil. a may be nil.
func findUser(a *state.Access, name string) *state.User {
	if a == nil {
		return nil
	}
	if i := slices.IndexFunc(a.Users, func(p state.User) bool { return p.Name == name }); i >= 0 {
		return &a.Users[i]
	}
	return nil
}

// ExpiringUsers returns the users whose access ends soon, or has just ended.
func ExpiringUsers(v state.View, now time.Time) (found []api.ExpiringUser) {
	if v.Access() == nil {
		return nil
	}
	for _, p := range v.Access().Users {
		if p.Expires.Sub(now).Abs() < api.ExpiryNotice {
			brief := p.Expires.Sub(p.Created) <= api.ExpiryNotice
			found = append(found, api.ExpiringUser{Name: p.Name, Expires: p.Expires, Brief: brief})
		}
	}
	return found
}
