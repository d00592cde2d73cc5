package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// maxScope limits the stacks of a deployer, and its domains.
const maxScope = 32

var stackName = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9_-]*$`)

// IsStackName reports whether a deployer can have a stack of this name.
func IsStackName(name string) bool { return len(name) <= maxName && stackName.MatchString(name) }

func (r *Rights) checkScope() error {
	switch {
	case r.Role != RoleDeployer && r.Scope == nil:
		return nil
	case r.Role != RoleDeployer:
		return fmt.Errorf("only a deployer is limited to stacks and domains, or confined: leave out --role %s", r.Role)
	case r.Scope == nil || len(r.Scope.Stacks) == 0:
		return errors.New("a deployer needs a stack: add --stack STACK")
	case len(r.Scope.Stacks) > maxScope || len(r.Scope.Domains) > maxScope:
		return fmt.Errorf("a deployer can have %d stacks and %[1]d domains: use patterns", maxScope)
	}
	if err := checkConfinement(r.Scope.Confinement); err != nil {
		return err
	}
	for _, pattern := range r.Scope.Stacks {
		if !IsStackName(strings.TrimSuffix(pattern, "*")) {
			return fmt.Errorf("invalid stack %.80q: write its name, or the beginning of names followed by *", pattern)
		}
	}
	for _, domain := range r.Scope.Domains {
		if host, _, err := sitespec.ParseRoute(domain); err != nil || host != domain {
			return fmt.Errorf("invalid domain %.80q: write a host name in lower case, such as shop.example.org or "+
				"*.example.org", domain)
		}
	}
	return nil
}

// minMemory is the lowest memory limit that engines accept, and maxConstraint limits the length of a constraint.
const minMemory, maxConstraint = 6 << 20, 256

// checkConfinement leaves the syntax of constraints to the leader.
func checkConfinement(c state.Confinement) error {
	isLong := func(constraint string) bool { return len(constraint) > maxConstraint }
	switch {
	case c.Memory != 0 && c.Memory < minMemory:
		return errors.New("a memory limit is at least 6MiB: write it with a unit, such as 512M")
	case c.Sleep != 0 && c.Sleep < state.MinSleep:
		return errors.New("the idle time before a stack sleeps is at least 1s")
	case len(c.Constraints) > maxScope || slices.ContainsFunc(c.Constraints, isLong):
		return fmt.Errorf("a deployer can have %d constraints of %d bytes: use a node label", maxScope, maxConstraint)
	}
	return nil
}

// StackCheck has the objects of a stack's files. They refer to each other by name, and need no content.
type StackCheck struct {
	Services []swarm.ServiceSpec     `json:"Services,omitempty"`
	Networks []network.CreateRequest `json:"Networks,omitempty"`
	Secrets  []swarm.SecretSpec      `json:"Secrets,omitempty"`
	Configs  []swarm.ConfigSpec      `json:"Configs,omitempty"`
}

// Denial is one thing that a deployer may not deploy.
type Denial struct {
	// Kind and Name identify the service, network, secret or config.
	Kind state.Kind `json:"Kind"`
	Name string     `json:"Name"`
	// Key is the Compose key below that object, such as "cap_add" or "deploy.labels".
	Key string `json:"Key"`
	// Item identifies the entry of a list or mapping: a mount's target, a label's name, a capability. It may be empty.
	Item    string `json:"Item,omitempty"`
	Message string `json:"Message"`
}

// CheckStack returns everything in a stack that the caller may not deploy. It changes nothing.
func (c Client) CheckStack(ctx context.Context, stack string, check StackCheck) ([]Denial, error) {
	return call[[]Denial](onlyReading(ctx), c, RouteCheckStack.For(stack), check)
}
