package stack

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/snapshot/pgwal"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
	"github.com/meshswarm/meshswarm/state/reason"
)

// postgresTag matches the major version in the name of the official image, also in a mirror. The tags of other images
// need not be PostgreSQL's versions.
var postgresTag = lazyregexp.New(`(?:^|^docker\.io/|(?:^|/)library/)postgres:(\d+)`)

// warnOfNoWAL warns of each replicated or backed-up PostgreSQL whose WAL is not sent, or will not be.
func (plan *stackPlan) warnOfNoWAL(ctx context.Context) error {
	specs := plan.specs()
	for i := range specs {
		spec := &specs[i]
		volume := postgresVolume(&spec.TaskTemplate)
		if volume == "" || spec.Labels[state.LabelVolumeWAL] == "false" {
			continue
		}
		set := plan.setOf(ctx, spec.Name, volume)
		policy, _ := state.ParseCopyPolicy(spec.Labels) // the managers report errors
		loses, optOut := "a failover", "set x-copies.wal to false"
		if !policy.Active() {
			loses, optOut = "a recovery", "set x-copies to {count: 0, wal: false}"
		}
		isBackedUp := set.BackupOnly && state.WantsBackup(spec.Labels)
		if why := whyNoWAL(spec, specs, set); why != "" && (policy.Active() || isBackedUp) {
			plan.p.Warn([]string{fmt.Sprintf("warning: service %s is copied without PostgreSQL's WAL, so %s loses all "+
				"commits since the last snapshot: %s. If snapshots are enough, %s", spec.Name, loses, why, optOut)})
		}
	}
	return ctx.Err()
}

// setOf returns the set with the volume of a deployed service. It is empty if there is none, or the swarm does not say.
func (plan *stackPlan) setOf(ctx context.Context, service, volume string) *state.VolumeSet {
	if _, isDeployed := plan.have.services[service]; isDeployed {
		stats, _ := plan.stats(ctx) // the deploy goes on without the warning, which `status` has, too
		for _, s := range stats.VolumeSets {
			if slices.Contains(s.Volumes, volume) {
				return s
			}
		}
	}
	return &state.VolumeSet{}
}

// postgresVolume returns the volume in which a task keeps a PostgreSQL database, or "".
func postgresVolume(t *swarm.TaskSpec) string {
	volumes := writtenVolumes(t)
	for _, m := range volumes {
		if strings.HasPrefix(m.Target+"/", "/var/lib/postgresql/") {
			return m.Source
		}
	}
	if len(volumes) > 0 && dbimage.IsPostgres(t.ContainerSpec.Image) {
		return volumes[0].Source
	}
	return ""
}

// writtenVolumes returns the local volumes that a task is expected to fill with files. One that starts with the
// project's files rarely changes, and one for sockets has none.
func writtenVolumes(t *swarm.TaskSpec) []mount.Mount {
	if t.ContainerSpec == nil {
		return nil
	}
	local := state.LocalVolumes(t.ContainerSpec)
	return slices.DeleteFunc(slices.Clone(t.ContainerSpec.Mounts), func(m mount.Mount) bool {
		isForSockets := strings.HasPrefix(strings.TrimPrefix(m.Target, "/var"), "/run/")
		return m.ReadOnly || isForSockets || state.IsSeeded(m) || !slices.Contains(local, m.Source)
	})
}

// whyNoWAL returns why the database of a service gets no WAL, or "". stack has all specs, and set is its present one.
func whyNoWAL(spec *swarm.ServiceSpec, stack []swarm.ServiceSpec, set *state.VolumeSet) string {
	c := spec.TaskTemplate.ContainerSpec
	if tag := postgresTag.FindStringSubmatch(c.Image); tag != nil {
		if major, _ := strconv.Atoi(tag[1]); major < pgwal.OldestVersion || major > pgwal.NewestVersion {
			return pgwal.ErrVersion.Error()
		}
	}
	if strings.Contains(strings.Join(slices.Concat(c.Command, c.Args), " "), "wal_level=minimal") {
		return "wal_level is minimal, and has to be replica"
	}
	isAsked := spec.Labels[state.LabelVolumeWAL] == "true"
	other := otherVolume(spec, stack)
	switch hasOtherData := set.Reasons.Of(set.Status.NoWAL).Code == reason.OtherData; {
	case set.Status.NoWAL != "" && (!hasOtherData || !isAsked):
		return "as it runs now, " + set.Status.NoWAL
	case other != "" && !isAsked && (set.Status.WAL == "" || !slices.Contains(set.Volumes, other)):
		return "the WAL ends as soon as volume " + other + " has files, which would be older than the database after " +
			"a failover; to accept that, set x-copies.wal to true"
	}
	return ""
}

// otherVolume returns a volume that tasks write to, and that is copied together with a service's database, or "".
func otherVolume(spec *swarm.ServiceSpec, stack []swarm.ServiceSpec) string {
	own := postgresVolume(&spec.TaskTemplate)
	set := state.LocalVolumes(spec.TaskTemplate.ContainerSpec)
	for i := 0; i < len(set); i++ {
		for _, s := range stack {
			mounted := state.LocalVolumes(s.TaskTemplate.ContainerSpec)
			if !slices.Contains(mounted, set[i]) {
				continue
			}
			for _, m := range writtenVolumes(&s.TaskTemplate) {
				if m.Source != own {
					return m.Source
				}
			}
			further := slices.DeleteFunc(mounted, func(name string) bool { return slices.Contains(set, name) })
			set = append(set, further...)
		}
	}
	return ""
}
