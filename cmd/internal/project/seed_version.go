package project

import (
	"fmt"
	"path"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A new version of a seed replaces the tasks of its services. So the deployed version stays if it has the same files,
// whatever its format, and whatever git has made of them since.

// succeed gives a volume its next seed, which may be the deployed one. removed has the leftovers that it is to lack.
func (a *adapter) succeed(s *succession, removed []string) error {
	p := s.place
	removed = slices.Sorted(slices.Values(slices.Concat(removed, s.sentKeys)))
	hasSameFiles := s.last.isDeployed && s.files().SameContent(s.last.files)
	if hasSameFiles && len(removed) == 0 && !s.needsAnotherRound() {
		a.reportUnchanged(s)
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
		changes := projectfiles.NewMerge(s.have, s.files()).Changes()
		a.addChanges(s, changes)
		if !feature.CheckoutFiles.At(a.swarm.Level) {
			s.insistOn(slices.Concat(changes.Added, changes.Replaced))
		}
	}

	useSeed(s.uses, a.seedName(p.root))
	return a.pack(a.seedName(p.root), p.root, s.tree)
}

// needsAnotherRound reports whether the deployed seed has files that were left alone, and would arrive now: what tasks
// had written is gone, git tracks them, or nodes of 0.7 have held back an edit.
func (s *succession) needsAnotherRound() bool {
	want := s.files()
	isTracked := func(name string) bool { return want[name].IsTracked() && !s.last.files[name].IsTracked() }
	edits := s.missedEdits()
	if len(edits) > 0 && !s.predatesRecord {
		return true
	}
	return s.isComparable() && slices.ContainsFunc(slices.Concat(edits, s.changes.Added), isTracked)
}

// isComparable reports whether the volume is known to have got the deployed seed. A stored seed of 0.5 waits for an
// edit, so that an upgrade restarts nothing.
func (s *succession) isComparable() bool {
	_, isPartial := s.have.Changed[projectfiles.Top]
	return !isPartial && s.hasArrived() && s.last.files.HasOrigins()
}

// missedEdits returns the edits in an unchanged seed that the volume lacks, and would get now.
func (s *succession) missedEdits() []string {
	if !s.isComparable() {
		return nil
	}

	want := s.files()
	return slices.DeleteFunc(slices.Clone(s.changes.Replaced), func(name string) bool {
		return want[name].Carried || s.have.Sent[name].SameContent(want[name])
	})
}

// reportUnchanged reports the files of a volume that keeps its seed. 0.7 has passed over changes of ignored files, so
// those only get a warning until the path has a record.
func (a *adapter) reportUnchanged(s *succession) {
	c := projectfiles.Changes{Conflicts: s.changes.Conflicts, Leftovers: s.changes.Leftovers}
	if !s.predatesRecord {
		a.addChanges(s, c)
		return
	}

	root := s.place.root
	if edits := s.missedEdits(); len(edits) > 0 {
		a.warn(root, fmt.Sprintf("your edit of %s has not arrived: %s", List(inProject(root, edits)), a.whenSent()))
	}

	c.Conflicts = nil
	isSettled := s.isSettled()
	for _, name := range s.changes.Conflicts {
		if !s.origins.ignores(s.fileOf(name)) {
			c.Conflicts = append(c.Conflicts, name)
		} else if !isSettled(name) && s.isEdit(name) {
			a.warn(root, s.describeConflict(name))
		}
	}
	a.addChanges(s, c)
}

// insistOn has a node of 0.7 write some files, too. It would leave them alone if tasks have written in their group.
func (s *succession) insistOn(names []string) {
	if len(s.have.Changed) == 0 {
		return
	}

	isNeeded := map[string]bool{}
	for _, name := range names {
		for ; name != projectfiles.Top; name = path.Dir(name) {
			isNeeded[name] = true
		}
	}
	for i, e := range s.entries {
		if isNeeded[e.Name] && !e.isCarried {
			s.markMounted(&s.entries[i])
		}
	}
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

	a.refuseConflicts(s, c.Conflicts)
	a.refuseHalves(s, c)
	a.reportWithheld(s.place, s.place.root, s.origins, s.fileOf)
}
