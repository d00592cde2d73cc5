package scope

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
	labelrow "github.com/meshswarm/meshswarm/state/label"
)

// reservedPrefixes begin the labels that meshswarm or an engine acts on. Podman reads those of io.containers.
var reservedPrefixes = []string{
	state.LabelPrefix, "meshswarm-", "com.docker.swarm.", "com.docker.volume.", "io.containers.", "io.podman.",
}

// objectKinds says on which objects labels are.
type objectKinds = labelrow.Objects

// The objects whose labels are checked. The labels of containers are harmless on a service.
const (
	onService   = labelrow.Service | labelrow.Container
	onContainer = labelrow.Container
	onVolume    = labelrow.Volume
	onNetwork   = labelrow.Network
	onContent   = labelrow.Secret | labelrow.Config
)

// shownSettings returns the labels of the swarm that deployers see.
func shownSettings(labels map[string]string) map[string]string {
	return state.Labels.Pick(labels, func(r *labelrow.Row) bool { return r.Deployer == labelrow.ReadOnly })
}

// refusedLabels returns the reserved labels that a deployer may not set on an object, sorted. Labels of users are free.
func refusedLabels(on objectKinds, labels map[string]string) (keys []string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		begins := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
		row := state.Labels.Of(key)
		isAllowed := row.IsOn(on) && row.Deployer == labelrow.Allowed
		if slices.ContainsFunc(reservedPrefixes, begins) && !isAllowed {
			keys = append(keys, key)
		}
	}
	return keys
}

// labelUses returns the labels of a service and its container that are not free.
func labelUses(s *swarm.ServiceSpec) (uses []use) {
	for _, key := range refusedLabels(onService, s.Labels) {
		uses = append(uses, privilege("deploy.labels", key, "the label "+key, s.Labels[key]))
	}
	for _, d := range slices.Concat(devices.In(s.Labels), devices.Of(&s.TaskTemplate)) {
		uses = append(uses, privilege("devices", d.Source(), "the device "+d.Describe(), d.String()))
		// Other services of the stack may ask to run beside it, which gives them no access.
		uses = append(uses, use{id: identity(state.LabelBesidePaths, d.Question()), shared: true})
	}
	paths, _ := state.BesidePaths(s.Labels)
	for _, path := range paths { // all nodes would report whether they have it
		if slices.Contains(api.TimeZoneFiles, path) {
			continue
		}
		uses = append(uses, use{key: "deploy.labels", item: state.LabelBesidePaths, what: "the node's path " + path,
			why: needsAdmin, id: identity(state.LabelBesidePaths, path), shared: true})
	}
	container := pointer.Value(s.TaskTemplate.ContainerSpec)
	return append(uses, innerLabelUses("labels", container.Labels, onContainer, s)...)
}

// innerLabelUses checks the labels of a service's container or volume, which must not claim another stack.
func innerLabelUses(composeKey string, labels map[string]string, on objectKinds, s *swarm.ServiceSpec) (uses []use) {
	keys := refusedLabels(on, labels)
	if stack, has := labels[state.LabelStack]; has && stack != stackOf(s) {
		keys = append(keys, state.LabelStack)
	}
	for _, key := range keys {
		value := labels[key]
		uses = append(uses, privilege(composeKey, key, "the label "+key+"="+value, templateInputs(value, s)))
	}
	return uses
}

// templateInputs returns the labels of a service if a text has a template that may read them. They are then part of
// what an admin has allowed, because other labels would give the text another value.
func templateInputs(text string, s *swarm.ServiceSpec) map[string]string {
	if isTemplate(fixedPlaceholder.ReplaceAllString(text, "")) {
		return state.WithoutProjectBinds(s.Labels) // the leader adds it to a deployer's spec
	}
	return nil
}
