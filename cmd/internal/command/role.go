package command

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
)

// checkRole refuses a command that changes something, if the user of an access file may not run it. It also warns if
// that access ends soon.
func (p *Program) checkRole(ctx context.Context, node *client.Client) error {
	if p.Manager != nil {
		return nil
	}

	command, address := p.current.command, p.Address()
	isAccessFile := !strings.Contains(address, "://") || (p.ContextName() != "" && strings.HasPrefix(address, "tcp://"))
	if !p.current.changes || !isAccessFile || api.MayRun(api.RoleViewer, command) {
		return nil
	}
	p.current.checkRole.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		who, err := api.New(node).Self(ctx)
		if unreachable, ok := errors.AsType[*unreachableError](err); ok {
			p.current.refusal = unreachable
		} else if err == nil { // the command's own requests report any other error
			p.current.refusal = refusalOf(who, command)
			if warning := expiryWarning(who, time.Now()); warning != "" {
				p.Warn([]string{warning})
			}
		}
	})
	return p.current.refusal
}

// refusalOf returns why a user may not run a command that changes something, or nil.
func refusalOf(who api.Rights, command string) error {
	const advice = "and this is for admins: ask an admin to run `meshswarm %s`"
	switch {
	case who.Role == api.RoleViewer:
		return fmt.Errorf("%s is a viewer, "+advice, who.Name, command)
	case who.Scope != nil && !api.MayRun(api.RoleDeployer, command):
		return fmt.Errorf("%s may only deploy and operate %s, "+advice, who.Name, strings.Join(who.Scope.Stacks, ", "),
			command)
	}
	return nil
}
