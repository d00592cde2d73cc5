package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// ExpiryNotice is how long before and after its end an access is reported.
const ExpiryNotice = 14 * 24 * time.Hour

// ExpiringUser is a user whose access ends within ExpiryNotice, or has just ended.
type ExpiringUser struct {
	Name    string    `json:"Name"`
	Expires time.Time `json:"Expires"`
	// Brief is set if the access was never meant to last longer than ExpiryNotice.
	Brief bool `json:"Brief,omitempty"`
}

// AccessUpdate is a change of a user. What it leaves out stays as it is.
type AccessUpdate struct {
	// Validity is how long the access lasts from now on.
	Validity *time.Duration `json:"Validity,omitempty"`
	// Logs and Exec are for a viewer.
	Logs *bool `json:"Logs,omitempty"`
	Exec *bool `json:"Exec,omitempty"`
	// The next seven change a deployer's state.Scope.
	Stacks        ListUpdate     `json:"Stacks,omitzero"`
	Domains       ListUpdate     `json:"Domains,omitzero"`
	Constraints   ListUpdate     `json:"Constraints,omitzero"`
	Memory        *int64         `json:"Memory,omitempty"`
	PublicOnly    *bool          `json:"PublicOnly,omitempty"`
	Sleep         *time.Duration `json:"Sleep,omitempty"`
	RemoveVolumes *bool          `json:"RemoveVolumes,omitempty"`
	// Force is as in AccessRequest.
	Force bool `json:"Force,omitempty"`
}

// ListUpdate removes entries from a list, and then adds others.
type ListUpdate struct {
	Add    []string `json:"Add,omitempty"`
	Remove []string `json:"Remove,omitempty"`
}

// AccessUpdated is the user after an AccessUpdate.
type AccessUpdated struct {
	User     state.User `json:"Person"`
	Warnings []string   `json:"Warnings,omitempty"`
}

// apply changes a list without modifying its elements. Spaces make no difference between entries.
func (u ListUpdate) apply(what string, list *[]string) error {
	next := slices.Clone(*list)
	index := func(entry string) int {
		return slices.IndexFunc(next, func(have string) bool {
			return strings.ReplaceAll(have, " ", "") == strings.ReplaceAll(entry, " ", "")
		})
	}
	for _, entry := range u.Remove {
		i := index(entry)
		if i < 0 {
			return fmt.Errorf("the user has no %s %.80q: see `meshswarm access ls`", what, entry)
		}
		next = slices.Delete(next, i, i+1)
	}
	for _, entry := range u.Add {
		if index(entry) < 0 {
			next = append(next, entry)
		}
	}
	*list = next
	return nil
}

func (u AccessUpdate) changesScope() bool {
	entries := 0
	for _, l := range []ListUpdate{u.Stacks, u.Domains, u.Constraints} {
		entries += len(l.Add) + len(l.Remove)
	}
	return entries > 0 || u.Memory != nil || u.PublicOnly != nil || u.Sleep != nil || u.RemoveVolumes != nil
}

// Apply returns the changed user, or what is wrong with the update.
func (u AccessUpdate) Apply(p state.User, now time.Time) (state.User, error) {
	switch {
	case (u.Logs != nil || u.Exec != nil) && p.Role != RoleViewer:
		return p, fmt.Errorf("--logs and --exec are for viewers, and the role of %s is %s", p.Name, p.Role)
	case u.changesScope() && p.Scope == nil:
		return p, fmt.Errorf("only a deployer is limited to stacks, and the role of %s is %s: to change a role, "+
			"remove the user and add them again", p.Name, p.Role)
	}
	if u.Validity != nil {
		if err := checkValidity(*u.Validity); err != nil {
			return p, err
		}
		p.Expires = now.Add(*u.Validity).UTC()
	}
	setIfGiven(&p.Logs, u.Logs)
	setIfGiven(&p.Exec, u.Exec)
	if p.Scope == nil {
		return p, nil
	}
	s := *p.Scope
	p.Scope = &s
	setIfGiven(&s.Confinement.Memory, u.Memory)
	setIfGiven(&s.Confinement.PublicOnly, u.PublicOnly)
	setIfGiven(&s.Confinement.Sleep, u.Sleep)
	setIfGiven(&s.RemoveVolumes, u.RemoveVolumes)
	err := errors.Join(u.Stacks.apply("stack", &s.Stacks), u.Domains.apply("domain", &s.Domains),
		u.Constraints.apply("constraint", &s.Confinement.Constraints))
	if err != nil {
		return p, err
	}
	if len(s.Stacks) == 0 {
		return p, fmt.Errorf("a deployer needs a stack: to end the access, run `meshswarm access rm %s`", p.Name)
	}
	return p, (&Rights{Role: p.Role, Scope: p.Scope}).checkScope()
}

func setIfGiven[T any](field, given *T) {
	if given != nil {
		*field = *given
	}
}

// UpdateUser changes a user.
func (c Client) UpdateUser(ctx context.Context, name string, u AccessUpdate) (AccessUpdated, error) {
	return call[AccessUpdated](ctx, c, RouteUpdateUser.For(name), u)
}
