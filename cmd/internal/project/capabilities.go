package project

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// On a node with a range of subordinate IDs, the built-in engine gives certain users CAP_DAC_OVERRIDE and CAP_FOWNER if
// one of their service's bind mounts is closed to them, which means that its file permissions lock them out
// (engine/range.go). This file predicts that from the nodes' answers.

// likelihood is whether a service gets those capabilities.
type likelihood int

const (
	never likelihood = iota
	// possible: it depends on an image that no node has yet, or on the image's users and directories.
	possible
	certain
)

// noteCapabilities adds one note for all services that get the capabilities, or may get them.
func (a *adapter) noteCapabilities() {
	var parts []string
	for i := range a.Services {
		s := &a.Services[i]
		switch how, target := a.overrides(s); how {
		case certain:
			parts = append(parts, fmt.Sprintf("service %s gets them for %s", s.Key, target))
		case possible:
			parts = append(parts, fmt.Sprintf("service %s may get them for %s, depending on its image", s.Key, target))
		}
	}
	if len(parts) > 0 {
		a.Notes = append(a.Notes, "CAP_DAC_OVERRIDE and CAP_FOWNER let a user other than root use a bind mount "+
			"of the node's account, but also change every file in its container: "+strings.Join(parts, "; ")+
			". To avoid that, use a named volume, or mount files that everyone can read with :ro")
	}
}

// overrides returns whether a service gets the capabilities on any of its nodes, and the target of the mount that is
// the reason.
func (a *adapter) overrides(s *compose.Service) (most likelihood, target string) {
	c := s.Spec.TaskTemplate.ContainerSpec
	if !keeps(c, "DAC_OVERRIDE") && !keeps(c, "FOWNER") {
		return never, ""
	}
	for _, n := range a.swarm.Nodes {
		if n.RangeAccount == 0 || !n.admits(&s.Spec) {
			continue
		}
		for _, m := range c.Mounts {
			if !n.closes(m) {
				continue
			}
			if how := a.overridesFor(s, m, n.RangeAccount); how > most {
				most, target = how, m.Target
			}
		}
	}
	return most, target
}

// overridesFor returns whether one closed mount gives a service the capabilities. account is the UID of the node's
// account.
func (a *adapter) overridesFor(s *compose.Service, m mount.Mount, account int) likelihood {
	c := state.TaskSpecOf(&s.Spec).ContainerSpec
	user, known := a.swarm.userOf(s)
	name, group, _ := strings.Cut(user, ":")
	owner, _, _ := strings.Cut(c.Labels[state.LabelOwner], ":")
	uid, err := strconv.Atoi(name)
	gid, _ := strconv.Atoi(group)
	switch {
	case !known:
		return possible
	case name == "" || name == "0" || name == "root":
		return never
	case err != nil:
		return possible
	case uid != account && name != owner && m.ReadOnly:
		return never
	case uid != account && name != owner:
		return possible // if the image means that user to write there
	case gid == 0 || len(c.Groups) > 0:
		return possible // the mount may be open to root's group
	}
	return certain
}

// closes reports whether a mount binds files that are closed on the node, or a directory that the node will create.
func (n *Node) closes(m mount.Mount) bool {
	found := n.Paths[m.Source]
	switch {
	case m.Type != mount.TypeBind:
		return false
	case m.ReadOnly:
		return found.ClosedToReaders
	}
	return found.ClosedToWriters || found.Creatable
}

// keeps reports whether cap_drop leaves a container one of Docker's default capabilities.
func keeps(c *swarm.ContainerSpec, capability string) bool {
	names := func(list []string, wanted string) bool {
		return slices.ContainsFunc(list, func(name string) bool {
			return strings.TrimPrefix(strings.ToUpper(name), "CAP_") == wanted
		})
	}
	if names(c.CapabilityAdd, capability) {
		return true
	}
	return !names(c.CapabilityDrop, capability) && !names(c.CapabilityDrop, "ALL")
}

// userOf returns the user of a service. The user is unknown if it comes from an image that no node has.
func (s *Swarm) userOf(service *compose.Service) (user string, known bool) {
	if user := service.Spec.TaskTemplate.ContainerSpec.User; user != "" {
		return user, true
	}
	for _, n := range s.Nodes {
		if user, known := n.ImageUsers[s.imageOf(service)]; known {
			return user, true
		}
	}
	return "", false
}

// imageOf returns the name by which nodes may know a service's image: with its digest, if it is deployed already.
func (s *Swarm) imageOf(service *compose.Service) string {
	wanted, deployed := service.Spec, s.Deployed[service.Spec.Name]
	name := cmp.Or(wanted.Labels[compose.LabelImage], wanted.TaskTemplate.ContainerSpec.Image)
	if c := deployed.TaskTemplate.ContainerSpec; c != nil && deployed.Labels[compose.LabelImage] == name {
		return c.Image
	}
	return name
}
