package project

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
)

// A device that a service cannot have stops the deploy. Docker's swarm ignores the key devices, so a service may
// already run without one, and then goes on with a warning. A service keeps the devices that it is deployed with, even
// while they are unplugged. It also keeps a device that a node has and cannot open yet, because a task without the
// device could leave its data on another node.

// HasDevices reports whether a service of a project asks for devices.
func HasDevices(p *compose.Project) bool {
	return slices.ContainsFunc(p.Services, func(s compose.Service) bool {
		return s.Spec.Labels[devices.Label] != "" || len(s.InvalidDevices) > 0
	})
}

// adaptDevices decides which of their devices the services get, and says where they can run.
func (a *adapter) adaptDevices() {
	for i := range a.Services {
		s := &a.Services[i]
		var problems []devices.Problem
		for _, entry := range slices.Sorted(maps.Keys(s.InvalidDevices)) {
			problems = append(problems, devices.Problem{Entry: entry, Why: s.InvalidDevices[entry], LeftOut: true})
		}
		var kept []devices.Device
		all := devices.In(s.Spec.Labels)
		for _, d := range all {
			if why := a.whyLeftOut(s, d); why != "" {
				problems = append(problems, devices.Problem{Entry: d.String(), Why: why, LeftOut: true})
				continue
			}
			kept = append(kept, d)
			if why := a.requireDevice(s, d); why != "" {
				problems = append(problems, devices.Problem{Entry: d.String(), Why: why})
			}
		}
		if len(kept) < len(all) {
			devices.Set(s.Spec.Labels, kept)
		}
		a.reportLeftOut(s, kept, problems)
		a.recordDeviceProblems(s, problems)
		if len(kept) > 0 && a.asksForDevices() {
			a.reportDeviceNodes(s, kept)
			a.reportDistantVolume(s, kept)
		}
	}
	a.NewDevices = slices.Compact(a.NewDevices)
}

// asksForDevices reports whether the nodes' answers include devices. They do not show a deployer what they have.
func (a *adapter) asksForDevices() bool { return !a.swarm.ForDeployer }

func (a *adapter) isDeployedWith(s *compose.Service, d devices.Device) bool {
	return slices.Contains(devices.In(a.swarm.Deployed[s.Spec.Name].Labels), d)
}

// isBlocked reports whether one of a service's nodes has a device that its tasks cannot use yet.
func (a *adapter) isBlocked(s *compose.Service, d devices.Device) bool {
	return slices.ContainsFunc(a.admitting(s), func(n *Node) bool { return n.blocks(d) })
}

func (n *Node) blocks(d devices.Device) bool { return slices.Contains(n.BlockedDevices, d.String()) }

const needsDefaults = "its stack has older defaults: deploy with --adopt-defaults"

// whyLeftOut returns why a device does not stay in a service's label, or "" if it does.
func (a *adapter) whyLeftOut(s *compose.Service, d devices.Device) string {
	if a.isDeployedWith(s, d) || !slices.Contains(s.OptionalDevices, d.String()) {
		return ""
	}
	switch lacks := a.lacksDevice(s, d); {
	case a.swarm.ForDeployer:
		return "a device needs an admin, who has to deploy the stack once"
	case lacks != "" && !a.isBlocked(s, d):
		return "no node can give it to a task (" + lacks + "); deploy again when one can, or correct the entry"
	}
	a.NewDevices = append(a.NewDevices, s.Spec.Name)
	if !a.swarm.GetsDevices {
		return needsDefaults
	}
	return ""
}

// reportLeftOut stops the deploy for a new device that is left out, and warns of those that the service has never had.
func (a *adapter) reportLeftOut(s *compose.Service, kept []devices.Device, problems []devices.Problem) {
	old, exists := a.swarm.Deployed[s.Spec.Name]
	deployed := old.Labels
	lost := slices.DeleteFunc(devices.In(deployed), func(d devices.Device) bool {
		return slices.ContainsFunc(kept, func(k devices.Device) bool { return k.Path == d.Path && k.Kind == d.Kind })
	})
	known, _ := devices.Problems(deployed)
	// Jobs, and stacks with older defaults, may have no record of what they lack.
	mayBeUnrecorded := exists && (!a.swarm.GetsDevices || state.ModeOf(old.Mode).Job())
	at := a.At(s.Key, "devices")
	for _, p := range problems {
		isNew := !slices.ContainsFunc(known, func(k devices.Problem) bool { return k.Entry == p.Entry })
		switch {
		case !p.LeftOut:
		case isNew && len(lost) > 0:
			a.errs = append(a.errs, fmt.Errorf("%sservice %s would lose %s, and cannot have %s instead, because %s", at,
				s.Key, lost[0].Describe(), p.Name(), p.Why))
		case isNew && !mayBeUnrecorded && a.wantsTasks(s):
			a.errs = append(a.errs, fmt.Errorf("%sservice %s cannot have %s, because %s; to run without it, remove "+
				"the entry", at, s.Key, p.Name(), p.Why))
		default:
			a.Warnings = append(a.Warnings, fmt.Sprintf("%sservice %s %s", at, s.Key, p.Without()))
		}
	}
}

// recordDeviceProblems labels a service for `status`. A job with the same devices keeps its label, because an update
// would run it again.
func (a *adapter) recordDeviceProblems(s *compose.Service, problems []devices.Problem) {
	old, exists := a.swarm.Deployed[s.Spec.Name]
	isJob := s.Spec.Mode.ReplicatedJob != nil || s.Spec.Mode.GlobalJob != nil
	if exists && isJob && len(problems) > 0 && old.Labels[devices.Label] == s.Spec.Labels[devices.Label] {
		if label := old.Labels[devices.ProblemsLabel]; label != "" {
			s.Spec.Labels[devices.ProblemsLabel] = label
		}
		return
	}
	devices.SetProblems(s.Spec.Labels, problems)
}

// requireDevice reports a device that a service keeps, although no node can give it to a task. It returns why.
func (a *adapter) requireDevice(s *compose.Service, d devices.Device) (why string) {
	if !a.asksForDevices() { // the managers refuse what they cannot accept
		return ""
	}
	lacks := a.lacksDevice(s, d)
	if lacks == "" {
		return ""
	}
	why = fmt.Sprintf("no node can give a task %s (%s)", d.Describe(), lacks)
	text := fmt.Sprintf("%sservice %s: %s", a.deviceAt(s, d), s.Key, why)
	mayHaveIt := slices.ContainsFunc(a.admitting(s), func(n *Node) bool { return n.Silent != nil })
	isOptional := slices.Contains(s.OptionalDevices, d.String())
	if isOptional || mayHaveIt || a.isDeployedWith(s, d) || !a.wantsTasks(s) {
		a.Warnings = append(a.Warnings, text+": new tasks wait until one can")
	} else {
		a.errs = append(a.errs, errors.New(text))
	}
	return why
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

func hasDevicesAndVolumes(s compose.Service) bool {
	return s.Spec.Labels[devices.Label] != "" && len(state.LocalVolumes(s.Spec.TaskTemplate.ContainerSpec)) > 0
}

// reportDistantVolume reports a volume that keeps a service away from the nodes with its devices. That stops the deploy
// if it adds a device, and the service's only task would wait for ever.
func (a *adapter) reportDistantVolume(s *compose.Service, all []devices.Device) {
	lackedBy := func(n *Node) int {
		return slices.IndexFunc(all, func(d devices.Device) bool { return n.whyNoDevice(d) != "" && !n.blocks(d) })
	}
	candidates := a.admitting(s)
	target := slices.IndexFunc(candidates, func(n *Node) bool { return lackedBy(n) < 0 })
	_, endsWait := s.Spec.Labels[state.LabelVolumeWait]
	if target < 0 || endsWait || state.ModeOf(s.Spec.Mode).PerNode() {
		return
	}
	for _, volume := range state.LocalVolumes(s.Spec.TaskTemplate.ContainerSpec) {
		holders := slices.DeleteFunc(slices.Clone(candidates), func(n *Node) bool {
			return !slices.Contains(a.swarm.volumeHolders[volume], n.name())
		})
		mayFit := func(n *Node) bool { return n.Silent != nil || lackedBy(n) < 0 }
		if len(holders) == 0 || slices.ContainsFunc(holders, mayFit) {
			continue
		}
		d, to := all[lackedBy(holders[0])], candidates[target].name()
		text := fmt.Sprintf("%sservice %s: its volume %s is on %s, but %s is on %s: run `meshswarm volume move --to "+
			"%[6]s %[3]s`", a.deviceAt(s, d), s.Key, volume, nodeNames(holders), d.Describe(), to)
		replicas := pointer.Value(s.Spec.Mode.Replicated).Replicas
		isSingle := a.wantsTasks(s) && (replicas == nil || *replicas == 1)
		if _, exists := a.swarm.Deployed[s.Spec.Name]; exists && isSingle && !a.isDeployedWith(s, d) {
			a.errs = append(a.errs, errors.New(text+", and deploy again"))
		} else {
			a.Warnings = append(a.Warnings, text)
		}
		return // the service's other volumes move along
	}
}
