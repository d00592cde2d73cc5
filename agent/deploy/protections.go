package deploy

import (
	"cmp"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/label"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

// Neither an undo nor a rollback weakens a protection: the replication, backups and bound addresses of either spec
// stay. guards.go does the same for sites. The functions here change an earlier spec, and return what differs as a
// result, as the predicates of sentences about the service.

// keepProtections gives an earlier spec the protections that the present one has gained.
func (sw *Swarm) keepProtections(spec, present *swarm.ServiceSpec) (reasons []string) {
	for _, p := range []struct {
		noun string
		keep func(spec, present *swarm.ServiceSpec)
	}{
		{"replication", sw.keepReplication},
		{"backup settings", keepBackups},
		{"bound addresses", keepAddresses},
	} {
		before := maps.Clone(spec.Labels)
		p.keep(spec, present)
		if !maps.Equal(before, spec.Labels) {
			reasons = append(reasons, "keeps its present "+p.noun)
		}
	}
	return reasons
}

// keepLabels replaces some labels of an earlier spec by those of the present one.
func keepLabels(spec, present *swarm.ServiceSpec, selects func(*label.Row) bool) {
	for key := range state.Labels.Pick(spec.Labels, selects) {
		delete(spec.Labels, key)
	}
	maps.Copy(spec.Labels, state.Labels.Pick(present.Labels, selects))
}

// keepReplication gives the earlier spec the settings of both, and the larger number of copies. Where they differ
// otherwise, the present ones win, because a shorter retention would delete snapshots. Settings that the earlier spec
// cannot have, as without a volume, are left out.
func (sw *Swarm) keepReplication(spec, present *swarm.ServiceSpec) {
	isReplication := func(r *label.Row) bool { return r.Protection == label.Replication }
	was, is := state.Labels.Pick(spec.Labels, isReplication), state.Labels.Pick(present.Labels, isReplication)
	if HasCopies(spec) && !HasCopies(present) {
		delete(spec.Labels, state.LabelVolumeWait) // the two exclude each other
		return
	}
	if len(is) == 0 {
		return
	}

	both := map[string]string{}
	maps.Copy(both, was)
	maps.Copy(both, is)
	if copiesOf(spec) > copiesOf(present) {
		both[state.LabelVolumeCopies] = was[state.LabelVolumeCopies]
	}

	for _, settings := range []map[string]string{both, is} {
		next := *spec
		next.Labels = maps.Clone(spec.Labels)
		keepLabels(&next, &swarm.ServiceSpec{Labels: settings}, isReplication)
		if HasCopies(&next) {
			delete(next.Labels, state.LabelVolumeWait)
		}

		if sw.CheckCopies(&next) == nil {
			spec.Labels = next.Labels
			return
		}
	}
}

func copiesOf(spec *swarm.ServiceSpec) int {
	policy, _ := state.ParseCopyPolicy(spec.Labels)
	return policy.Copies
}

// keepBackups includes what either spec includes, and exempts only what both exempt.
func keepBackups(spec, present *swarm.ServiceSpec) {
	isBackup := func(r *label.Row) bool { return r.Protection == label.Backup }
	for key, value := range state.Labels.Pick(spec.Labels, isBackup) {
		if value == "false" && present.Labels[key] != "false" && isInBackup(present, key) {
			delete(spec.Labels, key)
		}
	}

	for key, value := range state.Labels.Pick(present.Labels, isBackup) {
		if value == "true" {
			spec.Labels[key] = value
		}
	}
}

// isInBackup reports whether a spec has the data that a label is about, and does not exempt it in another way.
func isInBackup(spec *swarm.ServiceSpec, key string) bool {
	if key == state.LabelVolumeBackup {
		return true
	}

	return slices.ContainsFunc(state.DataOf(spec, nil), func(d state.Data) bool {
		return key == state.LabelMountBackup+d.Target && d.Backup(spec.Labels) != state.BackupDeclined
	})
}

// keepAddresses binds the ports that the earlier spec has published at all addresses, if they are bound now.
func keepAddresses(spec, present *swarm.ServiceSpec) {
	for key, addresses := range BoundAddresses(spec, present) {
		wasOpen := spec.Labels[key] == "" || spec.Labels[key] == state.AllAddresses
		if wasOpen && addresses != state.AllAddresses {
			spec.Labels[key] = addresses
		}
	}
}

// BoundAddresses returns the labels that give the ports of next the addresses which they have in the present spec. A
// port that gets another number keeps them.
func BoundAddresses(next, present *swarm.ServiceSpec) map[string]string {
	was, is := pointer.Value(present.EndpointSpec).Ports, pointer.Value(next.EndpointSpec).Ports
	labelOf := func(p swarm.PortConfig) string { return state.LabelPublish + state.PortName(p) }
	isIn := func(ports []swarm.PortConfig, p swarm.PortConfig) bool {
		return slices.ContainsFunc(ports, func(o swarm.PortConfig) bool { return labelOf(o) == labelOf(p) })
	}

	labels := map[string]string{}
	for _, p := range is {
		for _, old := range was {
			hasSameTarget := old.TargetPort == p.TargetPort && state.Protocol(old) == state.Protocol(p)
			isRenumbered := hasSameTarget && !isIn(was, p) && !isIn(is, old)
			isSame := labelOf(old) == labelOf(p) || isRenumbered

			if addresses := present.Labels[labelOf(old)]; addresses != "" && p.PublishedPort != 0 && isSame {
				labels[labelOf(p)] = addresses
			}
		}
	}
	return labels
}

// keepGuardValues keeps the present users and authentication service of the sites that had such a guard before, too,
// and the addresses that both specs allow. The earlier ones may admit somebody who has been shut out since.
func keepGuardValues(spec, present *swarm.ServiceSpec) (reasons []string) {
	sites := state.SitesOf(spec.Labels)
	for _, now := range state.SitesOf(present.Labels) {
		i := indexOfRoute(sites, now)
		if i < 0 {
			continue
		}

		site := sites[i]
		if site.Auth != "" {
			site.Auth = cmp.Or(now.Auth, site.Auth)
		}
		if site.Allow != "" {
			site.Allow = allowedByBoth(site.Allow, now.Allow)
		}
		if site.AuthURL != "" && now.AuthURL != "" {
			site.AuthURL, site.AuthHeaders = now.AuthURL, now.AuthHeaders
		}

		if site != sites[i] {
			sites[i] = site
			reasons = append(reasons, "keeps the present guards of "+now.Route())
		}
	}

	if len(reasons) > 0 {
		siteguard.SetSites(spec, sites)
	}
	return reasons
}

// keepPublic keeps the option public on the sites that were open before the swarm began to close such sites.
func keepPublic(spec, present *swarm.ServiceSpec, openRoutes []string) (reasons []string) {
	sites := state.SitesOf(spec.Labels)
	for _, now := range state.SitesOf(present.Labels) {
		i := indexOfRoute(sites, now)
		if i < 0 || !now.Public || !slices.Contains(openRoutes, now.Route()) {
			continue
		}

		if !sites[i].Public && !siteguard.IsGuarded(sites[i]) {
			sites[i].Public = true
			reasons = append(reasons, "keeps the option public on "+now.Route())
		}
	}

	if len(reasons) > 0 {
		siteguard.SetSites(spec, sites)
	}
	return reasons
}

// keepMachineName keeps the names for the task's machine, which a spec did not need while machines were open.
func keepMachineName(spec, present *swarm.ServiceSpec) (reasons []string) {
	namesMachine := func(host string) bool {
		return slices.Contains(egress.HostAddresses([]string{host}), egress.HostGateway)
	}

	c := spec.TaskTemplate.ContainerSpec
	if slices.ContainsFunc(c.Hosts, namesMachine) {
		return nil
	}

	for _, host := range present.TaskTemplate.ContainerSpec.Hosts {
		if namesMachine(host) {
			c.Hosts = append(c.Hosts, host)
			reasons = []string{"keeps its machine's name in extra_hosts, which it needs to reach the machine"}
		}
	}
	return reasons
}
