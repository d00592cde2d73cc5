package validate

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/sched/volumeset"
	"github.com/meshswarm/meshswarm/state"
)

// Placeholder is the content of a secret or config in a dry run whose request leaves it out.
const Placeholder = "-"

// Copies checks the labels that ask for copies, and refuses services whose volumes cannot have any.
func Copies(spec *swarm.ServiceSpec) error {
	isSet := func(key string) bool {
		_, found := spec.Labels[key]
		return found
	}
	if !slices.ContainsFunc(state.CopyLabels(), isSet) {
		return nil
	}

	policy, err := state.ParseCopyPolicy(spec.Labels)
	if err != nil {
		return apierr.Invalid("invalid %w", err)
	}
	if !policy.Active() && spec.Labels[state.LabelVolumeBackup] != "true" {
		return nil
	}
	for _, label := range []string{state.LabelVolumeKeep, state.LabelVolumeOffSiteKeep} {
		if _, err := snapshot.ParseKeep(spec.Labels[label]); err != nil {
			return apierr.Invalid("invalid label %s: %w", label, err)
		}
	}
	if !policy.Active() {
		return validateBackupLabels(spec.Labels)
	}
	if policy.Keepers != "" {
		if err := constraint.Check(strings.Split(policy.Keepers, ",")); err != nil {
			return apierr.Invalid("invalid label %s: %w", state.LabelVolumeKeepers, err)
		}
	}
	s, c := &state.Service{Spec: *spec}, spec.TaskTemplate.ContainerSpec
	_, limited := state.VolumeWait(s)
	switch network := state.OwnNetworkOf(&spec.TaskTemplate); {
	case !HasVolumesToCopy(spec):
		return apierr.Invalid("the service asks for copies, but mounts no named volume on a node's own disk: bind " +
			"mounts and the volumes of other drivers are not copied")
	case s.Mode().PerNode():
		return apierr.Invalid("a global service cannot have copies of its volumes: each node has its own")
	case limited:
		return apierr.Invalid("label %s lets a task start with an empty volume, and one with copies never does: use %s",
			state.LabelVolumeWait, state.LabelVolumeFailover)
	case policy.Failover > 0 && volumeset.Unfenced(network):
		return apierr.Invalid("label %s: in the network %s, a node that is cut off could not keep clients from the "+
			"old task: use a network of the swarm", state.LabelVolumeFailover, network)
	}
	names := func(slot int, other string) []string {
		t := &state.Task{ID: other, NodeID: other, ServiceID: other, ServiceName: spec.Name, Slot: slot}
		return state.TaskVolumes(t, c, spec.Labels, swarm.NodeDescription{
			Hostname: other, Platform: swarm.Platform{Architecture: other},
		})
	}
	for i, name := range names(1, "a") {
		switch source := state.LocalVolumes(c)[i]; {
		case name != names(1, "b")[i]:
			return apierr.Invalid("volume %s cannot have copies, because its name changes with the task or its node: "+
				"use {{.Task.Slot}} and {{.Service.Name}} only", source)
		case !state.RunsOnce(s) && !state.SharesVolumes(spec) && slices.Contains(names(2, "a"), name):
			return apierr.Invalid("volume %s cannot have copies, because several replicas would each have one with "+
				"this name: call it %[1]s-{{.Task.Slot}}, or run one replica. To let them share one volume, "+
				"set the label %s=%s", source, state.LabelVolumePlacement, state.VolumesShared)
		}
	}
	return nil
}

// validateBackupLabels checks the labels of a service whose snapshots go only to the store of the swarm's backup.
func validateBackupLabels(labels map[string]string) error {
	withStore := maps.Clone(labels)
	withStore[state.LabelVolumeOffSite] = state.SwarmStore
	if _, fixed := labels[state.LabelVolumeEvery]; !fixed {
		withStore[state.LabelVolumeEvery] = "1s" // it follows the off-site interval
	}
	if _, err := state.ParseCopyPolicy(withStore); err != nil {
		return apierr.Invalid("invalid %w", err)
	}
	return nil
}

// checkOffSiteStore checks the secret that describes a service's off-site store.
func checkOffSiteStore(v state.View, s *state.Service) error {
	policy, _ := state.ParseCopyPolicy(s.Spec.Labels)
	if policy.OffSite == "" {
		return nil
	}
	secret := v.SecretByName(policy.OffSite)
	if secret == nil {
		return apierr.Invalid("label %s: there is no secret %s", state.LabelVolumeOffSite, policy.OffSite)
	}
	store, err := snapshot.ParseOffSite(secret.Spec.Data)
	if err == nil {
		err = store.CheckLasting()
	}
	if err != nil && string(secret.Spec.Data) != Placeholder {
		return apierr.Invalid("label %s: secret %s: %w", state.LabelVolumeOffSite, policy.OffSite, err)
	}
	return nil
}
