package project

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A new version of a seed replaces the tasks of its services. So the deployed version stays if it has the same files,
// whatever its format, and whatever git has made of them since.

// succeed gives a volume its next seed, which may be the deployed one. removed has the leftovers that it is to lack.
func (a *adapter) succeed(s *succession, removed []string) error {
	p := s.place
	removed = slices.Sorted(slices.Values(slices.Concat(removed, s.sentKeys)))
	hasSameFiles := s.last.isDeployed && s.files().SameContent(s.last.files)
	if hasSameFiles && len(removed) == 0 && !s.needsAnotherRound(s.changes) {
		changes := s.changes
		changes.Added, changes.Replaced, changes.Removed, changes.Held = nil, nil, nil, nil
		a.addChanges(s, changes)
		a.keepSecret(s, s.last.name)
		return nil
	}

	terms := s.trim(removed)
	if hasSameFiles {
		terms.Round = s.last.files[projectfiles.Top].Terms.Round + 1
	}
	a.refuseStrays(s)
	_, exists := a.volumes[a.volumeName(p.root)]
	isUnknown := exists && s.last.files == nil && s.holder == nil && a.silentNode(p.binds...) != nil
	terms.Incomplete = terms.Incomplete || isUnknown
	s.setTerms(terms)
	s.blankKeptKeys()
	if err := s.fetchLeftovers(a.swarm.Archives); err != nil {
		return err
	}
	if exists {
		a.addChanges(s, projectfiles.NewMerge(s.have, s.files()).Changes())
	}

	useSeed(s.uses, a.seedName(p.root))
	return a.pack(a.seedName(p.root), p.root, s.tree)
}

// needsAnotherRound reports whether the deployed seed has files that were left alone, and would arrive now: what tasks
// had written in their group is gone, or git tracks them. A stored seed of 0.5 waits for an edit, so that an upgrade
// restarts nothing.
func (s *succession) needsAnotherRound(c projectfiles.Changes) bool {
	if _, isPartial := s.have.Changed[projectfiles.Top]; isPartial || !s.hasArrived() || !s.last.files.HasOrigins() {
		return false
	}
	want := s.files()
	isEdit := func(name string) bool { return !want[name].Carried && !s.have.Sent[name].SameContent(want[name]) }
	isTracked := func(name string) bool { return want[name].IsTracked() && !s.last.files[name].IsTracked() }
	return slices.ContainsFunc(c.Replaced, isEdit) || slices.ContainsFunc(c.Added, isTracked)
}

// keepSecret has the stack use a version of a seed that the swarm has.
func (a *adapter) keepSecret(s *succession, name string) {
	spec := swarm.SecretSpec{Name: name}
	a.Secrets = append(a.Secrets, compose.Secret{Key: s.place.root, External: true, Spec: spec})
	useSeed(s.uses, name)
}

// addChanges reports what becomes of the files of a volume, and refuses the edits that cannot arrive.
func (a *adapter) addChanges(s *succession, c projectfiles.Changes) {
	c.Conflicts = slices.DeleteFunc(slices.Clone(c.Conflicts), s.isLeftOut)
	c.Conflicts = slices.DeleteFunc(c.Conflicts, s.isSettled())
	a.Files = append(a.Files, newFileChanges(s.place.root, c, isFileVolume(s.uses[0].Mount)))

	a.refuseEdits(s, c)
	a.reportWithheld(s.place, s.place.root, s.origins)
}
