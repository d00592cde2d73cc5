package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/spelling"
	"github.com/meshswarm/meshswarm/state"
)

// subject says whose requests are wanted. The zero value is the whole swarm. For a deployer, Stack is always set,
// because deployers may only use the route with a stack in its path.
type subject struct{ Stack, Service, Site string }

// directory holds the services and sites that the user may see, for looking up a name.
type directory struct {
	services []swarm.Service
	sites    []api.Site
	// scope is nil unless the user is a deployer.
	scope *state.Scope
}

// findSubject returns the site, service or stack that a name stands for, even a removed one whose records remain.
func findSubject(ctx context.Context, p *command.Program, node *client.Client, name string) (subject, error) {
	own := api.New(node)
	rights, err := own.Self(ctx)
	if err != nil {
		return subject{}, err
	}
	if name == "" && rights.Scope == nil {
		return subject{}, nil
	}
	d := directory{scope: rights.Scope}
	if d.services, err = node.ServiceList(ctx, swarm.ServiceListOptions{}); err != nil {
		return subject{}, err
	}
	if name == "" {
		return d.onlyStack()
	}
	// Without the list, a site is found by its records.
	if d.sites, err = own.Sites(ctx); err != nil && api.StatusOf(err) != http.StatusForbidden {
		return subject{}, err
	}
	d.sites = slices.DeleteFunc(d.sites, func(s api.Site) bool { return s.ForTasks })
	if found, exists := d.find(name); exists {
		return found, nil
	}
	if name, err = service.NamesHere(p, node).Full(ctx, name); err != nil {
		return subject{}, err
	}
	if found, exists := d.find(name); exists {
		return found, nil
	}
	for _, guess := range d.guesses(name) {
		if has, err := hasRecords(ctx, own, guess); has || err != nil {
			return guess, err
		}
	}
	return subject{}, fmt.Errorf("there is no site, service or stack %s%s", name,
		spelling.DidYouMean("", name, d.names()))
}

func stackOf(s swarm.Service) string { return s.Spec.Labels[state.LabelStack] }

// stacks returns the stacks in which a deployer may search, or "" for any other user.
func (d *directory) stacks() []string {
	if d.scope == nil {
		return []string{""}
	}
	all := slices.DeleteFunc(slices.Clone(d.scope.Stacks), func(s string) bool { return strings.HasSuffix(s, "*") })
	for _, s := range d.services {
		if d.scope.HasStack(stackOf(s)) {
			all = append(all, stackOf(s))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (d *directory) onlyStack() (subject, error) {
	if stacks := d.stacks(); len(stacks) == 1 {
		return subject{Stack: stacks[0]}, nil
	}
	return subject{}, errors.New("name a site, a service or one of your stacks: " + strings.Join(d.scope.Stacks, ", "))
}

var aroundHost = lazyregexp.New(`^(?:https?://)?([^/:]*)(?::[0-9]+)?`)

// routeOf returns the route of a site that may be written as its URL.
func routeOf(name string) string {
	match := aroundHost.FindStringSubmatch(name)
	return strings.ToLower(match[1]) + strings.TrimSuffix(name[len(match[0]):], "/")
}

// find looks for a name among what exists now.
func (d *directory) find(name string) (found subject, exists bool) {
	for _, s := range d.services {
		if s.Spec.Name == name || s.ID == name {
			return subject{Stack: stackOf(s), Service: s.Spec.Name}, true
		}
	}
	if slices.ContainsFunc(d.services, func(s swarm.Service) bool { return stackOf(s) == name }) {
		return subject{Stack: name}, true
	}
	at := slices.IndexFunc(d.sites, func(s api.Site) bool { return s.Route == routeOf(name) })
	if at < 0 {
		return subject{}, false
	}
	found.Site = d.sites[at].Route
	for _, s := range d.services { // other users also get the requests from when another stack had the site
		if d.scope != nil && s.ID == d.sites[at].ServiceID {
			found.Stack = stackOf(s)
		}
	}
	return found, true
}

var stackName = lazyregexp.New(`^\w[\w.-]*$`)

// guesses returns the removed stacks, services and sites that a name may have stood for.
func (d *directory) guesses(name string) (all []subject) {
	mayBeStack := stackName.MatchString(name) && (d.scope == nil || d.scope.HasStack(name))
	if mayBeStack {
		all = append(all, subject{Stack: name})
	}
	for _, stack := range d.stacks() {
		all = append(all, subject{Stack: stack, Service: name})
		if route := routeOf(name); route != "" {
			all = append(all, subject{Stack: stack, Site: route})
		}
	}
	return all
}

func (d *directory) names() (all []string) {
	for _, s := range d.sites {
		all = append(all, s.Route)
	}
	for _, s := range d.services {
		all = append(all, s.Spec.Name)
		if stack := stackOf(s); stack != "" && !slices.Contains(all, stack) {
			all = append(all, stack)
		}
	}
	return all
}

func hasRecords(ctx context.Context, own api.Client, s subject) (has bool, err error) {
	q := logs.Query{Kind: logs.Requests, Service: s.Service, Site: s.Site, Tail: new(1)}
	stream, err := own.Logs(ctx, s.Stack, q.Values())
	if err != nil {
		return false, err
	}
	defer stream.Close()
	err = logs.Each(logs.NewDecoder(stream), func(l logs.Line) error {
		has = has || l.Stream != logs.Warning
		return nil
	})
	return has, err
}
