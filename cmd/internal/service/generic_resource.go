package service

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// requestedResources parses what each task of a service needs: only numbers, because the scheduler chooses the names.
func requestedResources(terms []string) ([]swarm.GenericResource, error) {
	list, err := command.ParseGenericResources(terms)
	if err != nil {
		return nil, err
	}
	for _, r := range list {
		if r.NamedResourceSpec != nil {
			return nil, fmt.Errorf("invalid generic-resource request %q: a service requests a number of a kind, such "+
				"as %s=1, and the scheduler chooses which",
				command.GenericResource(r), command.ResourceKind(r))
		}
	}
	return list, nil
}

// changeResources removes resources by kind, and adds or replaces others.
func changeResources(list []swarm.GenericResource, add, remove []string) ([]swarm.GenericResource, error) {
	added, err := requestedResources(add)
	if err != nil {
		return nil, err
	}
	hasKind := func(list []swarm.GenericResource, kind string) bool {
		return slices.ContainsFunc(list, func(r swarm.GenericResource) bool { return command.ResourceKind(r) == kind })
	}
	for _, kind := range remove {
		if strings.Contains(kind, "=") {
			return nil, fmt.Errorf("--generic-resource-rm %s: write the kind alone", kind)
		}
		if !hasKind(list, kind) {
			return nil, errors.New("could not find generic-resource " + kind + " to remove it")
		}
		list = slices.DeleteFunc(slices.Clone(list),
			func(r swarm.GenericResource) bool { return command.ResourceKind(r) == kind })
	}
	list = slices.DeleteFunc(slices.Clone(list),
		func(r swarm.GenericResource) bool { return hasKind(added, command.ResourceKind(r)) })
	list = append(list, added...)
	slices.SortFunc(list, func(a, b swarm.GenericResource) int {
		return strings.Compare(command.ResourceKind(a), command.ResourceKind(b))
	})
	return list, nil
}
