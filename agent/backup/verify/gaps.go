package verify

import (
	"slices"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// liveGaps returns what a recovery would lack of the running swarm.
func (r *run) liveGaps() []state.BackupGap {
	if r.live == nil {
		return nil
	}
	return slices.Concat(r.ImageGaps(*r.live), r.Gaps(*r.live))
}

// onlySavedGaps returns the gaps of the saved state that the running swarm does not have.
func (r *run) onlySavedGaps() []state.BackupGap {
	live := r.liveGaps()

	return slices.DeleteFunc(slices.Concat(r.unsavedImages(), r.Gaps(r.saved)), func(g state.BackupGap) bool {
		// What nodes have reported may be outdated in a backup, because a new report alone causes no new one. If the
		// data has joined a set since, unknownUploads finds that.
		followsReport := g.Cause == state.GapNotYet || g.Cause == state.GapTooLarge || g.Cause == state.GapUndecided
		if r.live != nil && (followsReport || !g.IsMissing()) {
			return true
		}
		return slices.ContainsFunc(live, func(other state.BackupGap) bool { return isSameData(g, other) })
	})
}

func isSameData(a, b state.BackupGap) bool { return api.Gap(a).Where() == api.Gap(b).Where() }

// reportGaps lists all gaps, and adds a failed part if one of them belongs in the backup.
func (r *run) reportGaps(report *api.Rehearsal) {
	report.Gaps = slices.Concat(r.liveGaps(), r.onlySavedGaps())

	p := api.Part{Kind: api.PartData}
	for _, found := range report.Gaps {
		g := api.Gap(found)
		if !slices.Contains(report.Omitted, g.Title()) {
			report.Omitted = append(report.Omitted, g.Title())
		}
		if !found.IsMissing() {
			continue
		}

		remedy := remedyOf(g)
		text := "the backup lacks " + g.Where() + ", because " + g.Why()
		if p.Remedy != "" && p.Remedy != remedy {
			text += "; " + remedy
		}
		fail(&p, remedy, "%s", text)
	}

	if p.Result == api.PartFailed {
		report.Parts = append(report.Parts, p)
	}
}

func remedyOf(g api.Gap) string {
	advice, command := g.Remedy()
	return advice + " (`" + command + "`)"
}

// isCache reports whether a volume of a set has only files that its services can do without.
func isCache(v state.View, s *state.VolumeSet, volume string) bool {
	holder := v.Node(s.Holder)
	if holder == nil {
		return false
	}

	for _, user := range s.Users {
		service := v.ServiceByName(user.Service)
		if service == nil {
			continue
		}
		for _, d := range state.DataOf(&service.Spec, holder.Paths) {
			if d.Volume == volume {
				return d.Kind == state.DataCache
			}
		}
	}

	return false
}

// neededVolumes returns the volumes of a set that a recovery has to bring back.
func neededVolumes(v state.View, s *state.VolumeSet) []string {
	return slices.DeleteFunc(slices.Clone(s.Volumes), func(volume string) bool { return isCache(v, s, volume) })
}
