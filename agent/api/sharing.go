package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/state"
)

// This file has what deployers may use although it is not their stacks' own.

// TimeZoneFiles are the paths of a node that any deployer may mount read-only.
var TimeZoneFiles = []string{"/etc/localtime", "/etc/timezone"}

// ReadsTimeZone reports whether a mount is a read-only bind of one of TimeZoneFiles, without options. It may have
// CreateMountpoint, which a deployer has to leave out.
func ReadsTimeZone(m mount.Mount) bool {
	o := m.BindOptions
	isPlain := o == nil || *o == mount.BindOptions{CreateMountpoint: o.CreateMountpoint}
	return m.Type == mount.TypeBind && m.ReadOnly && isPlain && slices.Contains(TimeZoneFiles, m.Source)
}

// LabelSharedWith, on a network, secret or config, lists the stacks whose deployers may use it. It has names and
// patterns as in state.Scope.Stacks, separated by commas.
const LabelSharedWith = "meshswarm.shared-with"

// SharedWith returns the stacks in the LabelSharedWith of an object's labels.
func SharedWith(labels map[string]string) *state.Scope {
	return &state.Scope{Stacks: strings.FieldsFunc(labels[LabelSharedWith], func(r rune) bool { return r == ',' })}
}

// ShareRequest replaces the stacks with which an object is shared. Without any, it ends the sharing.
type ShareRequest struct {
	Stacks []string `json:"Stacks"`
}

// Check returns what is wrong with the request.
func (r ShareRequest) Check() error {
	if len(r.Stacks) > maxScope {
		return fmt.Errorf("an object can be shared with %d stacks: use patterns", maxScope)
	}
	for _, pattern := range r.Stacks {
		if pattern != "*" && !IsStackName(strings.TrimSuffix(pattern, "*")) {
			return fmt.Errorf("invalid stack %.80q: write its name, the beginning of names followed by *, or * for all",
				pattern)
		}
	}
	return nil
}

// Share says which stacks' deployers may use a network, secret or config.
func (c Client) Share(ctx context.Context, k state.Kind, name string, stacks []string) error {
	route := map[state.Kind]*Route{
		state.KindNetwork: RouteShareNetwork, state.KindSecret: RouteShareSecret, state.KindConfig: RouteShareConfig,
	}[k]
	_, err := call[none](ctx, c, route.For(name), ShareRequest{stacks})
	return err
}
