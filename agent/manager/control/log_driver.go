package control

import (
	"cmp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// checkDefaultLogDriver refuses a change of the swarm's default log driver to one that no node has, because every new
// task would stay pending. A driver that is already the default is not checked, so that other settings can change.
func checkDefaultLogDriver(v state.View, old, wanted *swarm.Driver) error {
	name := cmp.Or(wanted, &swarm.Driver{}).Name
	if name == "" || name == "none" || name == cmp.Or(old, &swarm.Driver{}).Name {
		return nil
	}
	var available []string
	for _, n := range v.Nodes() {
		drivers := logDriversOf(n)
		isOldEngine := len(drivers) == 0 && n.Description.Engine.EngineVersion != "" // it has some, and lists none
		if isOldEngine || slices.Contains(drivers, strings.TrimSuffix(name, ":latest")) {
			return nil
		}
		available = append(available, drivers...)
	}
	if len(available) == 0 { // no node has described its engine yet
		return nil
	}
	slices.Sort(available)
	return apierr.Invalid("no node has the log driver %s, so no new task could start: choose one of %s, or feed a "+
		"collector with `meshswarm logs --all --follow --format json`", reason.Clip(name, 64),
		strings.Join(slices.Compact(available), ", "))
}

func logDriversOf(n *state.Node) (names []string) {
	for _, p := range n.Description.Engine.Plugins {
		if p.Type == "Log" {
			names = append(names, strings.TrimSuffix(p.Name, ":latest"))
		}
	}
	return names
}
