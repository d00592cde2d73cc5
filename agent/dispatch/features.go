package dispatch

import (
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Nodes report all that their programs know. This file removes what the swarm cannot store yet.

// storableAt returns the facts that a swarm with this level can store.
func (f Facts) storableAt(level int) Facts {
	if !feature.DataPaths.At(level) {
		f.Paths, f.Disk = nil, state.Disk{}
	}
	if !feature.Seeds.At(level) {
		f = f.withoutSeeds()
	}
	if !feature.StackVolumes.At(level) {
		f.Volumes = slices.Clone(f.Volumes)
		for i := range f.Volumes {
			f.Volumes[i].Stack, f.Volumes[i].ID = "", ""
		}
	}
	return f
}

// withoutSeeds returns the facts without the details about seeded volumes (volumes that start with files).
func (f Facts) withoutSeeds() Facts {
	f.Volumes = slices.Clone(f.Volumes)
	for i := range f.Volumes {
		f.Volumes[i].Unchanged, f.Volumes[i].Seed = false, ""
	}
	var paths []state.DataPath
	for _, p := range f.Paths {
		if p.Kind != state.PathFork && p.Kind != state.PathConflict {
			p.Provisional, p.Renewal = false, ""
			paths = append(paths, p)
		}
	}
	f.Paths = paths
	return f
}

// dropNewerFields removes from a reported volume set what a swarm with this level cannot store.
func dropNewerFields(s *state.VolumeSet, level int) {
	if !feature.FinalSnapshots.At(level) {
		s.Status.Stopping = false
		s.Status.Final = ""
		s.Status.Stored = 0
		for i := range s.Copies {
			s.Copies[i].SameAs = ""
			s.Copies[i].Stored = 0
			s.Copies[i].Failing = time.Time{}
		}
	}
	if !feature.HolderContacts.At(level) {
		s.Contacts = nil
		s.Status.Run = ""
		s.Status.Served = time.Time{}
	}
	if !feature.RestoreGaps.At(level) {
		for i := range s.Copies {
			s.Copies[i].Gaps, s.Copies[i].GapFrom, s.Copies[i].GapTo = 0, time.Time{}, time.Time{}
		}
	}
	if s.Change != nil && !feature.LeaseEnds.At(level) {
		s.Change.LeaseEnds = time.Time{}
	}
	if !feature.Reasons.At(level) {
		s.Reasons = ""
	}
}
