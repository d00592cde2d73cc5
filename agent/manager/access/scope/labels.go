package scope

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// LabelAllowRemoval lists the protections of a stack's service that an update from one of Docker's clients may leave
// out, with commas. It counts only in the spec that the update sends.
const LabelAllowRemoval = "meshswarm-stack.allow-removal"

// The labels with a meaning to meshswarm that a deployer may set, by the kind of object. Labels of users are free.
var (
	containerLabels = []string{
		state.LabelRuntime, state.LabelOwner, state.LabelPreStart, state.LabelPostStart, state.LabelPreStop,
		state.LabelSecretEnv, state.LabelSwap, state.LabelSwappiness, projectfiles.LabelBoundFiles,
		devices.Label, // its value has a check of its own
	}
	serviceLabels = slices.Concat(containerLabels, []string{
		state.LabelUpdateOrder, state.LabelProbe, state.LabelUpdateTimeout, state.LabelRebalance,
		state.LabelSchedule, state.LabelManual, state.LabelRunTimeout,
		state.LabelVolumeCopies, state.LabelVolumeEvery, state.LabelVolumeKeep, state.LabelVolumePause,
		state.LabelVolumeBefore, state.LabelVolumeKeepers, state.LabelVolumeFailover, state.LabelVolumeMaxAge,
		state.LabelVolumeBackup, state.LabelVolumeOffSiteEvery, state.LabelVolumeOffSiteKeep, state.LabelVolumeWAL,
		state.LabelVolumeWait, state.LabelVolumePlacement, state.LabelSharedBinds,
		state.LabelKeepUnnamed, state.LabelUnnamedGeneration, state.LabelReplaceVolume, state.LabelHabits,
		state.LabelUpdateSnapshot, state.LabelTemporary, devices.ProblemsLabel, LabelAllowRemoval,
		state.LabelMayFinish,
		state.LabelProjectBinds, // backups of paths go only to the swarm's store, which no deployer reads
		egress.Label,            // machineUses checks the entries that do more than narrow
		state.LabelAliases,      // they apply only in the stack's own networks
		// The values of these have checks of their own.
		state.LabelWeb, state.LabelVolumeOffSite, sched.LabelLinkedVolumes, state.LabelBesidePaths,
	})
	volumeLabels  = []string{state.LabelProjectPath, state.LabelSeeded}
	networkLabels = []string{state.LabelAddresses}
	contentLabels = []string{state.LabelVersionOf, state.LabelProjectPath, projectfiles.LabelImage}
)

// reservedPrefixes begin the labels that meshswarm or an engine acts on. Podman reads those of io.containers.
var reservedPrefixes = []string{
	state.LabelPrefix, "meshswarm-", "com.docker.swarm.", "com.docker.volume.", "io.containers.", "io.podman.",
}

// unlistedLabels returns the reserved labels that are not in a list, sorted.
func unlistedLabels(labels map[string]string, listed []string) (keys []string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		begins := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
		if slices.ContainsFunc(reservedPrefixes, begins) && !slices.Contains(listed, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// hasFreePrefix reports whether a service's label only narrows a published port, or decides on a mount's backup. That
// goes to the swarm's store, which no deployer reads.
func hasFreePrefix(key string) bool {
	return strings.HasPrefix(key, state.LabelPublish) || strings.HasPrefix(key, state.LabelMountBackup)
}

// labelUses returns the labels of a service and its container that are not free.
func labelUses(s *swarm.ServiceSpec) (uses []use) {
	for _, key := range unlistedLabels(s.Labels, serviceLabels) {
		if !hasFreePrefix(key) {
			uses = append(uses, privilege("deploy.labels", key, "the label "+key, s.Labels[key]))
		}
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
	return append(uses, innerLabelUses("labels", container.Labels, containerLabels, s)...)
}

// innerLabelUses checks the labels of a service's container or volume, which must not claim another stack.
func innerLabelUses(composeKey string, labels map[string]string, listed []string, s *swarm.ServiceSpec) (uses []use) {
	keys := unlistedLabels(labels, listed)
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
