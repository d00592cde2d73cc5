package command

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state/devices"
)

// checkGenericResource validates flags whose values are KIND=NUMBER or KIND=NAME.
func checkGenericResource(term string) (string, error) {
	kind, v, ok := strings.Cut(term, "=")
	device, _ := devices.Parse(v) // the name of a CDI device has an equals sign
	if !ok || !plainWord(kind) || (!plainWord(v) && device.Name == "") {
		return "", fmt.Errorf("invalid generic-resource format %q: write KIND=NUMBER, or KIND=NAME for each one that "+
			"has a name, such as GPU=2 or GPU=UUID1", term)
	}
	return term, nil
}

// plainWord reports whether a kind or name can be part of DOCKER_RESOURCE_KIND=NAME,NAME.
func plainWord(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		invisible := r <= ' ' || r == 0x7f
		return invisible || r == '=' || r == ','
	})
}

// ParseGenericResources parses a node's resources: KIND=NUMBER for interchangeable ones, or KIND=NAME for each one that
// has a name. A kind is either counted or named. The result is sorted by kind, then name.
func ParseGenericResources(terms []string) ([]swarm.GenericResource, error) {
	var list []swarm.GenericResource
	for _, term := range terms {
		kind, v, _ := strings.Cut(term, "=")
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil {
			list = append(list, swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: kind,
				Value: v}})
			continue
		}
		if n < 0 {
			return nil, fmt.Errorf("generic-resource %s: the amount cannot be negative", term)
		}
		list = append(list, swarm.GenericResource{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: kind,
			Value: n}})
	}
	slices.SortFunc(list, func(a, b swarm.GenericResource) int {
		return cmp.Or(strings.Compare(ResourceKind(a), ResourceKind(b)),
			strings.Compare(resourceName(a), resourceName(b)))
	})
	for i := 1; i < len(list); i++ {
		a, b := list[i-1], list[i]
		if ResourceKind(a) != ResourceKind(b) {
			continue
		}
		if a.DiscreteResourceSpec != nil && b.NamedResourceSpec != nil {
			return nil, fmt.Errorf("generic-resource %s is given as a number and by name: use only one form",
				ResourceKind(a))
		}
		if resourceName(a) == resourceName(b) {
			return nil, fmt.Errorf("generic-resource %s is given twice", GenericResource(b))
		}
	}
	return list, nil
}

// ResourceKind returns the kind of a counted or named resource.
func ResourceKind(r swarm.GenericResource) string {
	if r.NamedResourceSpec != nil {
		return r.NamedResourceSpec.Kind
	}
	return pointer.Value(r.DiscreteResourceSpec).Kind
}

// resourceName is empty for a counted resource.
func resourceName(r swarm.GenericResource) string { return pointer.Value(r.NamedResourceSpec).Value }

// GenericResource formats a resource as the flags do.
func GenericResource(r swarm.GenericResource) string {
	if r.NamedResourceSpec != nil {
		return r.NamedResourceSpec.Kind + "=" + r.NamedResourceSpec.Value
	}
	return fmt.Sprintf("%s=%d", ResourceKind(r), pointer.Value(r.DiscreteResourceSpec).Value)
}

// ResourceList formats resources for users.
func ResourceList(list []swarm.GenericResource) string {
	words := make([]string, len(list))
	for i, r := range list {
		words[i] = GenericResource(r)
	}
	return strings.Join(words, ", ")
}

// NewResourceList returns the value of a flag for generic resources.
func NewResourceList() opts.ListOpts { return opts.NewListOpts(checkGenericResource) }
