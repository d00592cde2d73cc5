package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// applyContainerLists changes the container's lists that have an add and a remove flag.
func (c *specChange) applyContainerLists() {
	o, rm, spec := c.o, &c.o.remove, c.spec.TaskTemplate.ContainerSpec
	if c.any("env-add", "env-rm") {
		spec.Env = changeKeyed(spec.Env, o.env.GetSlice(), rm.env.GetSlice())
	}
	if c.any("group-add", "group-rm") {
		spec.Groups = changeSorted(spec.Groups, o.groups, rm.groups)
	}
	if c.any("sysctl-add", "sysctl-rm") {
		spec.Sysctls = ChangeMap(spec.Sysctls, o.sysctls, rm.sysctls)
	}
	if c.any("ulimit-add", "ulimit-rm") {
		spec.Ulimits = changeUlimits(spec.Ulimits, o.ulimits.GetList(), rm.ulimits.GetSlice())
	}
	if c.any("host-add", "host-rm") {
		spec.Hosts = changeHosts(spec.Hosts, o.hosts.GetSlice(), rm.hosts.GetSlice())
	}
	if c.any("dns-add", "dns-rm", "dns-option-add", "dns-option-rm", "dns-search-add", "dns-search-rm") {
		old := pointer.Value(spec.DNSConfig)
		spec.DNSConfig = &swarm.DNSConfig{
			Nameservers: changeSorted(old.Nameservers, o.dns, rm.dns),
			Search:      changeSorted(old.Search, o.dnsSearch, rm.dnsSearch),
			Options:     changeSorted(old.Options, o.dnsOption, rm.dnsOption),
		}
	}
}

// ChangeMap removes keys, then sets pairs.
func ChangeMap(m map[string]string, add, remove opts.ListOpts) map[string]string {
	for _, key := range remove.GetSlice() {
		delete(m, KeyOf(key))
	}
	for key, v := range opts.ConvertKVStringsToMap(add.GetSlice()) {
		if m == nil {
			m = map[string]string{}
		}
		m[key] = v
	}
	return m
}

// changeKeyed removes KEY=VALUE entries by key, then adds or replaces others. The remaining entries keep their order.
func changeKeyed(list, add, remove []string) []string {
	list = slices.DeleteFunc(slices.Clone(list), func(kv string) bool { return slices.Contains(remove, KeyOf(kv)) })
	for _, kv := range add {
		if i := slices.IndexFunc(list, func(old string) bool { return KeyOf(old) == KeyOf(kv) }); i >= 0 {
			list[i] = kv
			continue
		}
		list = append(list, kv)
	}
	return list
}

// changeSorted adds and removes entries, and returns the list sorted and without duplicates, so that a different order
// is never a change.
func changeSorted(list []string, add, remove opts.ListOpts) []string {
	list = append(slices.Clone(list), add.GetSlice()...)
	list = slices.DeleteFunc(list, func(s string) bool { return slices.Contains(remove.GetSlice(), s) })
	slices.Sort(list)
	return slices.Compact(list)
}

func changeUlimits(list, add []*container.Ulimit, remove []string) []*container.Ulimit {
	byName := map[string]*container.Ulimit{}
	for _, u := range list {
		byName[u.Name] = u
	}
	for _, name := range remove {
		delete(byName, KeyOf(name))
	}
	for _, u := range add {
		byName[u.Name] = u
	}
	var out []*container.Ulimit
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		out = append(out, byName[name])
	}
	return out
}

// changeHosts changes entries "IP NAME [ALIAS...]". A removal is "NAME" or "NAME:IP": it removes the name from all
// entries, or from those with this address. An entry without names is removed.
func changeHosts(entries, add, remove []string) []string {
	var out []string
	for _, entry := range entries {
		words := strings.Fields(entry)
		if len(words) == 0 {
			continue
		}
		ip := words[0]
		names := slices.DeleteFunc(words[1:], func(name string) bool {
			return slices.ContainsFunc(remove, func(r string) bool {
				host, addr, _ := strings.Cut(r, ":")
				return host == name && (addr == "" || addr == ip)
			})
		})
		if len(names) > 0 {
			out = append(out, ip+" "+strings.Join(names, " "))
		}
	}
	for _, entry := range hostEntries(add) {
		if !slices.Contains(out, entry) {
			out = append(out, entry)
		}
	}
	return out
}

// applyMounts replaces mounts by target, removes some, and sorts them by source and target.
func (c *specChange) applyMounts() error {
	if !c.any("mount-add", "mount-rm") {
		return nil
	}
	byTarget := map[string]mount.Mount{}
	for _, m := range c.o.mounts.Value() {
		if _, double := byTarget[m.Target]; double {
			return fmt.Errorf("duplicate mount target %s", m.Target)
		}
		byTarget[m.Target] = m
	}
	spec := c.spec.TaskTemplate.ContainerSpec
	for _, m := range spec.Mounts {
		if _, replaced := byTarget[m.Target]; !replaced {
			byTarget[m.Target] = m
		}
	}
	for _, target := range c.o.remove.mounts.GetSlice() {
		delete(byTarget, target)
	}
	spec.Mounts = slices.SortedFunc(maps.Values(byTarget), func(a, b mount.Mount) int {
		if by := strings.Compare(a.Source, b.Source); by != 0 {
			return by
		}
		return strings.Compare(a.Target, b.Target)
	})
	return nil
}

// changePorts removes ports by target port, protocol and mode, and adds those that are not in the list yet.
func changePorts(ports, add, remove []swarm.PortConfig) []swarm.PortConfig {
	byTarget := func(p swarm.PortConfig) swarm.PortConfig {
		p.Name, p.PublishedPort = "", 0
		return FullPort(p)
	}
	removed := map[swarm.PortConfig]bool{}
	for _, p := range remove {
		removed[byTarget(p)] = true
	}
	byKey := map[string][]swarm.PortConfig{}
	for _, p := range ports {
		if key := portKey(p); !removed[byTarget(p)] {
			byKey[key] = append(byKey[key], p)
		}
	}
	for _, p := range add {
		if key := portKey(p); byKey[key] == nil {
			byKey[key] = []swarm.PortConfig{p}
		}
	}
	ports = ports[:0:0]
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		ports = append(ports, byKey[key]...)
	}
	return ports
}

// FullPort fills in the defaults of a port config.
func FullPort(p swarm.PortConfig) swarm.PortConfig {
	p.Protocol = cmp.Or(p.Protocol, swarm.PortConfigProtocolTCP)
	p.PublishMode = cmp.Or(p.PublishMode, swarm.PortConfigPublishModeIngress)
	return p
}

func portKey(p swarm.PortConfig) string {
	p = FullPort(p)
	return fmt.Sprintf("%d:%d/%s/%s", p.PublishedPort, p.TargetPort, p.Protocol, p.PublishMode)
}

// applyNetworks adds and removes networks by name or ID.
func (c *specChange) applyNetworks(ctx context.Context) error {
	if !c.any("network-add", "network-rm") {
		return nil
	}
	task := &c.spec.TaskTemplate
	list := slices.Clone(task.Networks)
	for _, name := range c.o.remove.networks.GetSlice() {
		id, err := networkID(ctx, c.node, name)
		if err != nil {
			return err
		}
		list = slices.DeleteFunc(list, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == id })
	}
	added, err := c.o.attachments(ctx, c.node)
	if err != nil {
		return err
	}
	for i, n := range added {
		if slices.ContainsFunc(list, func(old swarm.NetworkAttachmentConfig) bool { return old.Target == n.Target }) {
			return errors.New("service is already attached to network " + c.o.networks.Value()[i].Target)
		}
		list = append(list, n)
	}
	sortAttachments(list)
	task.Networks = list
	return nil
}

// changeCapabilities treats a capability as added, dropped or neither: to add a dropped one only removes it from the
// dropped ones, and the other way round. If a command adds and drops the same capability, it is added. RESET empties
// the list first.
func changeCapabilities(added, dropped, add, drop []string) (newAdded, newDropped []string) {
	have, without := opts.CapabilitiesMap(added), opts.CapabilitiesMap(dropped)
	toAdd, toDrop := opts.CapabilitiesMap(add), opts.CapabilitiesMap(drop)
	if toAdd[opts.ResetCapabilities] {
		have = map[string]bool{}
		delete(toAdd, opts.ResetCapabilities)
	}
	if toDrop[opts.ResetCapabilities] {
		without = map[string]bool{}
		delete(toDrop, opts.ResetCapabilities)
	}
	for name := range toAdd {
		delete(toDrop, name)
	}
	move(toDrop, have, without)
	move(toAdd, without, have)
	return capabilityList(have), capabilityList(without)
}

// move removes names from one set, or adds them to the other if they were not in the first.
func move(names, from, to map[string]bool) {
	for name := range names {
		if from[name] {
			delete(from, name)
			continue
		}
		to[name] = true
	}
}

func capabilityList(set map[string]bool) []string {
	if set[opts.AllCapabilities] {
		return []string{opts.AllCapabilities}
	}
	return slices.Sorted(maps.Keys(set))
}

// placementPrefs is --placement-pref: spread=LABEL, the most important first.
type placementPrefs []swarm.PlacementPreference

// Set implements value.
func (o *placementPrefs) Set(s string) error {
	strategy, over, ok := strings.Cut(s, "=")
	switch {
	case !ok || strategy == "" || over == "":
		return errors.New(`placement preference must be of the format "spread=node.labels.LABEL" or ` +
			`"spread=engine.labels.LABEL"`)
	case strategy != "spread":
		return fmt.Errorf("unsupported placement preference %s (only spread is supported)", strategy)
	}
	*o = append(*o, swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: over}})
	return nil
}

func (o *placementPrefs) String() string {
	words := make([]string, len(*o))
	for i, p := range *o {
		words[i] = prefText(p)
	}
	return strings.Join(words, ", ")
}

// Type implements value.
func (*placementPrefs) Type() string { return "pref" }

func prefText(p swarm.PlacementPreference) string {
	return "spread=" + pointer.Value(p.Spread).SpreadDescriptor
}

// changePrefs removes the preferences with the same text, and appends the new ones.
func changePrefs(list, add, remove []swarm.PlacementPreference) []swarm.PlacementPreference {
	list = slices.DeleteFunc(slices.Clone(list), func(p swarm.PlacementPreference) bool {
		return slices.ContainsFunc(remove, func(r swarm.PlacementPreference) bool { return prefText(r) == prefText(p) })
	})
	return append(list, add...)
}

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
