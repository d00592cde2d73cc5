package project

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/devices"
	"github.com/meshswarm/meshswarm/internal/feature"
)

// Up to 0.5, a deploy ignored the key devices with a warning, and refused GPUs. So an entry of that key that a service
// cannot have is left out with a warning, while a GPU that no node has stops the deploy. A service keeps the devices
// that it is deployed with, even while they are unplugged.

// HasDevices reports whether a service of a project asks for devices.
func HasDevices(p *compose.Project) bool {
	return slices.ContainsFunc(p.Services, func(s compose.Service) bool { return s.Spec.Labels[devices.Label] != "" })
}

// adaptDevices decides which of their devices the services get, and says where they can run.
func (a *adapter) adaptDevices() {
	for i := range a.Services {
		s := &a.Services[i]
		all := devices.In(s.Spec.Labels)
		kept := slices.DeleteFunc(slices.Clone(all), func(d devices.Device) bool { return !a.keepsDevice(s, d) })
		if len(kept) < len(all) {
			devices.Set(s.Spec.Labels, kept)
		}
		if len(kept) > 0 && a.asksForDevices() {
			a.reportDeviceNodes(s, kept)
		}
	}
	a.NewDevices = slices.Compact(a.NewDevices)
}

// asksForDevices reports whether the nodes' answers include devices. They do not show a deployer what they have.
func (a *adapter) asksForDevices() bool { return a.swarm.SupportsDevices && !a.swarm.ForDeployer }

// keepsDevice reports whether a device stays in a service's label, and otherwise tells the user why not.
func (a *adapter) keepsDevice(s *compose.Service, d devices.Device) bool {
	isDeployed := slices.Contains(devices.In(a.swarm.Deployed[s.Spec.Name].Labels), d)
	if isDeployed || !slices.Contains(s.OptionalDevices, d.String()) {
		a.requireDevice(s, d, isDeployed)
		return true
	}
	var why string
	switch lacks := a.lacksDevice(s, d); {
	case !a.swarm.SupportsDevices:
		why = "devices need " + feature.Devices.Release() + " on all nodes"
	case a.swarm.ForDeployer:
		why = "a device needs an admin, who has to deploy the stack once"
	case lacks != "":
		why = "no node can give it to a task (" + lacks + "); deploy again when one can"
	case !a.swarm.GetsDevices:
		why = "its stack has older defaults: deploy with --adopt-defaults"
		a.NewDevices = append(a.NewDevices, s.Spec.Name)
	default:
		a.NewDevices = append(a.NewDevices, s.Spec.Name)
		return true
	}
	a.Warnings = append(a.Warnings, fmt.Sprintf("%sservice %s runs without %s, because %s", a.deviceAt(s, d), s.Key,
		d.Describe(), why))
	return false
}

// requireDevice reports a device that a service keeps, although no node has it.
func (a *adapter) requireDevice(s *compose.Service, d devices.Device, isDeployed bool) {
	if !a.asksForDevices() { // the managers refuse what they cannot accept
		return
	}
	lacks := a.lacksDevice(s, d)
	if lacks == "" {
		return
	}
	text := fmt.Sprintf("%sservice %s: no node can give a task %s (%s)", a.deviceAt(s, d), s.Key, d.Describe(), lacks)
	mayHaveIt := func(n *Node) bool { return n.Silent != nil }
	if isDeployed || !a.wantsTasks(s) || slices.ContainsFunc(a.admitting(s), mayHaveIt) {
		a.Warnings = append(a.Warnings, text+": new tasks wait until one can")
		return
	}
	a.errs = append(a.errs, errors.New(text))
}

func (a *adapter) deviceAt(s *compose.Service, d devices.Device) string {
	if slices.Contains(s.OptionalDevices, d.String()) {
		return a.At(s.Key, "devices")
	}
	return a.At(s.Key, "gpus", "deploy.resources.reservations.devices", "runtime", "deploy.labels")
}

// admitting returns the nodes that a service's placement allows.
func (a *adapter) admitting(s *compose.Service) (nodes []*Node) {
	for i := range a.swarm.Nodes {
		if n := &a.swarm.Nodes[i]; n.admits(&s.Spec) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// whyNoDevice returns why a node cannot give a device to a task, or "" if it can.
func (n *Node) whyNoDevice(d devices.Device) string {
	why, answered := n.Devices[d.String()]
	if !answered {
		return "it does not answer"
	}
	return why
}

// lacksDevice returns what each of a service's nodes lacks, or "" if one of them has a device. A service that no node
// admits yet lacks nothing: it waits for a node anyway.
func (a *adapter) lacksDevice(s *compose.Service, d devices.Device) string {
	byReason := map[string][]*Node{}
	for _, n := range a.admitting(s) {
		why := n.whyNoDevice(d)
		if why == "" {
			return ""
		}
		byReason[why] = append(byReason[why], n)
	}
	var texts []string
	for _, why := range slices.Sorted(maps.Keys(byReason)) {
		texts = append(texts, nodeNames(byReason[why])+": "+why)
	}
	return strings.Join(texts, "; ")
}

// reportDeviceNodes names the nodes to which its devices restrict a service.
func (a *adapter) reportDeviceNodes(s *compose.Service, all []devices.Device) {
	candidates := a.admitting(s)
	holders := slices.DeleteFunc(slices.Clone(candidates), func(n *Node) bool {
		return slices.ContainsFunc(all, func(d devices.Device) bool { return n.whyNoDevice(d) != "" })
	})
	isReported := slices.ContainsFunc(all, func(d devices.Device) bool { return a.lacksDevice(s, d) != "" })
	at := a.deviceAt(s, all[0])
	switch {
	case len(holders) == len(candidates), isReported:
	case len(holders) == 0:
		a.Warnings = append(a.Warnings,
			fmt.Sprintf("%sservice %s: its tasks wait until one node has all of its devices", at, s.Key))
	default:
		a.Notes = append(a.Notes, fmt.Sprintf("%sservice %s runs only on the nodes that have its devices: %s", at,
			s.Key, nodeNames(holders)))
	}
}
