package scope

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// checkStack returns why an object with these labels is not in the scope, or "".
func (c *Checker) checkStack(labels map[string]string) string {
	if c.owns(labels) && api.IsStackName(labels[state.LabelStack]) {
		return ""
	}
	return fmt.Sprintf("the label %s has to name one of your stacks (%s)", state.LabelStack,
		strings.Join(c.scope.Stacks, ", "))
}

// WithStack returns the labels of a deployer's new network, secret or config. If they name no stack, it adds the only
// one in the scope that the name can belong to. s is nil for an admin.
func WithStack(s *state.Scope, name string, labels map[string]string) map[string]string {
	if _, given := labels[state.LabelStack]; given || s == nil {
		return labels
	}
	var stacks []string
	for i, r := range name {
		if r == '_' && s.HasStack(name[:i]) {
			stacks = append(stacks, name[:i])
		}
	}
	if len(stacks) == 0 { // with a single stack, the refusal is then about the name
		stacks = s.Stacks
	}
	if len(stacks) != 1 || !api.IsStackName(stacks[0]) {
		return labels
	}
	all := map[string]string{state.LabelStack: stacks[0]}
	maps.Copy(all, labels)
	return all
}

// hasPrefix reports whether a name begins with "STACK_", as the names of a stack's new objects must. Only 44 characters
// are compared, because a deploy cuts the prefix to that length when it names the secrets that hold a project's files.
func hasPrefix(name, stack string) bool {
	return strings.HasPrefix(name, fmt.Sprintf("%.44s", stack+"_"))
}

func needsPrefix(stack string) string { return "has to begin with " + stack + "_" }

// checkServiceName returns why a stack cannot have a service of this name, or "".
func (c *Checker) checkServiceName(s *swarm.ServiceSpec) string {
	stack, have := stackOf(s), c.v.ServiceByName(s.Name)
	switch {
	case have != nil && stackOf(&have.Spec) == stack:
		return ""
	case !hasPrefix(s.Name, stack):
		return needsPrefix(stack)
	case have != nil, c.others.has(state.KindService, s.Name): // another stack has the name, or others refer to it
		return taken
	case !c.mayAdoptUnnamed(s.Name): // the service would inherit unnamed volumes from outside the scope
		return taken
	}
	return ""
}

// denials collects the denials of one object.
type denials struct {
	kind state.Kind
	name string
	all  []api.Denial
}

func (d *denials) add(key, item, message string) {
	d.all = append(d.all, api.Denial{Kind: d.kind, Name: d.name, Key: key, Item: item, Message: message})
}

// checkLabels checks the labels of a network, secret or config, and reports whether the object is in the scope. The
// object may keep its current labels.
func (c *Checker) checkLabels(d *denials, labels, current map[string]string, on objectKinds) (inScope bool) {
	if why := c.checkStack(labels); why != "" {
		d.add("labels", state.LabelStack, why)
		return false
	}
	for _, key := range refusedLabels(on, labels) {
		if old, has := current[key]; !has || old != labels[key] {
			d.add("labels", key, "the label "+reason.Clip(key, 200)+" "+needsAdmin)
		}
	}
	return true
}

// freeNetworkOptions affect only the network itself.
var freeNetworkOptions = []string{state.OptionMTU, "encrypted"}

// Network returns everything in a new network's spec that the deployer may not use.
func (c *Checker) Network(n *swarm.NetworkSpec) []api.Denial {
	d := denials{kind: state.KindNetwork, name: n.Name}
	c.planned[refer(d.kind, n.Name)] = true // services that are checked later may refer to it
	if !c.checkLabels(&d, n.Labels, nil, onNetwork) {
		return d.all
	}
	if stack := n.Labels[state.LabelStack]; !hasPrefix(n.Name, stack) {
		d.add("name", "", "the name "+needsPrefix(stack))
	} else if c.v.NetworkByName(n.Name) != nil || c.others.has(d.kind, n.Name) {
		d.add("name", "", "the name "+taken)
	}
	for _, name := range slices.Sorted(maps.Keys(pointer.Value(n.DriverConfiguration).Options)) {
		if !slices.Contains(freeNetworkOptions, name) {
			d.add("driver_opts", name, "the option "+reason.Clip(name, 200)+" "+needsAdmin)
		}
	}
	// A subnet could use up the swarm's pool, or hide the machines of a real network.
	if ipam := pointer.Value(n.IPAMOptions); len(ipam.Configs)+len(ipam.Driver.Options) > 0 {
		d.add("ipam", "", "a subnet of your own choice "+needsAdmin+": leave it out, and the swarm chooses one")
	}
	if n.Ingress || n.ConfigFrom != nil {
		d.add("", "", "a network that is not an ordinary overlay "+needsAdmin)
	}
	return d.all
}

// Secret returns everything in a secret's spec that the deployer may not use. old is nil for a new secret. The caller
// must check any image that the secret names.
func (c *Checker) Secret(s *swarm.SecretSpec, old *state.Secret) []api.Denial {
	if old != nil {
		return c.checkContent(state.KindSecret, s.Annotations, &old.Spec.Annotations).all
	}
	d := c.checkContent(state.KindSecret, s.Annotations, nil)
	switch domain, isCertificate := state.CertificateDomain(s); {
	case isCertificate:
		if why := c.whyNoCertificate(domain); why != "" {
			d.add("x-certificate", "", "the domain "+domain+" "+why)
		}
	case s.Driver != nil: // it would fetch whatever the secret's name and labels ask for
		d.add("driver", "", "a secret driver "+needsAdmin)
	}
	return d.all
}

// Config is Secret for a config.
func (c *Checker) Config(s *swarm.ConfigSpec, old *state.Config) []api.Denial {
	if old != nil {
		return c.checkContent(state.KindConfig, s.Annotations, &old.Spec.Annotations).all
	}
	return c.checkContent(state.KindConfig, s.Annotations, nil).all
}

// checkContent checks the name and labels of a secret or config. old is nil for a new one.
func (c *Checker) checkContent(kind state.Kind, a swarm.Annotations, old *swarm.Annotations) *denials {
	d, current := &denials{kind: kind, name: a.Name}, pointer.Value(old).Labels
	c.planned[refer(kind, a.Name)] = true // services that are checked later may refer to it
	if !c.checkLabels(d, a.Labels, current, onContent) {
		return d
	}
	stack, base := a.Labels[state.LabelStack], a.Labels[state.LabelVersionOf]
	if old != nil && current[state.LabelStack] != stack {
		d.add("labels", state.LabelStack, "moving it to another stack "+needsAdmin)
	}
	hasVersions := base != "" && c.hasVersions(kind, base, stack)
	if base != "" && !hasVersions {
		d.add("labels", state.LabelVersionOf, "a version of "+reason.Clip(base, 200)+" "+needsAdmin)
	}
	// A version's name has at most 53 characters of base, a dash and a suffix of 10, to fit the limit of 64.
	isVersion := hasVersions && strings.HasPrefix(a.Name, fmt.Sprintf("%.53s-", base))
	switch {
	case old != nil: // only the name of a new object is checked
	case !hasPrefix(a.Name, stack) && !isVersion:
		d.add("name", "", "the name "+needsPrefix(stack))
	case findContent(c.v, kind, "", a.Name).object != nil, c.others.has(kind, a.Name):
		d.add("name", "", "the name "+taken)
	case kind == state.KindSecret && c.isSwarmSecret(a.Name):
		d.add("name", "", "the name "+taken)
	}
	return d
}

// hasVersions reports whether a stack has the secret or config named base, or a version of it.
func (c *Checker) hasVersions(kind state.Kind, base, stack string) bool {
	return slices.ContainsFunc(c.v.Contents(kind), func(o state.Content) bool {
		a := o.Annotations()
		return a.Labels[state.LabelStack] == stack && (a.Name == base || a.Labels[state.LabelVersionOf] == base)
	})
}

// isSwarmSecret reports whether the swarm itself reads the secret of this name, even if no such secret exists yet.
func (c *Checker) isSwarmSecret(name string) bool {
	names := swarmSecrets(c.v)
	for _, set := range c.v.VolumeSets() {
		names = append(names, set.Policy.OffSite)
	}
	for _, s := range c.v.Services() {
		names = append(names, s.Spec.Labels[state.LabelVolumeOffSite])
	}
	return slices.ContainsFunc(names, func(other string) bool { return strings.EqualFold(other, name) })
}

// swarmSecrets returns the names of the secrets in the swarm's settings and in cluster volumes. Some may be empty.
func swarmSecrets(v state.View) []string {
	acme, _ := state.ParseACMESettings(v.Cluster().Spec.Labels)
	names := []string{acme.BindingSecret, v.DNSProvider().Secret}
	for _, volume := range v.ClusterVolumes() {
		for _, s := range volume.Spec.Secrets {
			names = append(names, s.Secret, pointer.Value(v.VolumeSecret(s.Secret)).Spec.Name)
		}
	}
	return names
}

// IsLent reports whether something outside the scope uses the network, secret, config or volume of this name.
func (c *Checker) IsLent(kind state.Kind, name string) bool {
	named := func(other string) bool { return strings.EqualFold(other, name) }
	return c.others.has(kind, name) || (kind == state.KindSecret && slices.ContainsFunc(swarmSecrets(c.v), named))
}

// lentObjects describes the objects of the scope that others use.
func (c *Checker) lentObjects() (texts []string) {
	check := func(kind state.Kind, name, stack string) {
		if c.scope.HasStack(stack) && c.IsLent(kind, name) {
			texts = append(texts, fmt.Sprintf("%s %s of stack %s is also used outside that stack", kind, name, stack))
		}
	}
	for _, n := range c.v.Networks() {
		check(state.KindNetwork, n.Spec.Name, n.Spec.Labels[state.LabelStack])
	}
	for _, o := range slices.Concat(c.v.Contents(state.KindSecret), c.v.Contents(state.KindConfig)) {
		check(o.Kind(), o.Annotations().Name, o.Annotations().Labels[state.LabelStack])
	}
	for _, o := range c.v.Cluster().Owners {
		if o.Kind == state.KindVolume {
			check(o.Kind, o.Name, o.Stack)
		}
	}
	return texts
}
