package project

import (
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/checkout"
)

// A new version of a seed replaces the tasks of its services. So the deployed version stays if it has the same files,
// whatever its format, and whatever git has made of them since.

// succeed returns the name of the secret with a volume's next seed, which may be the deployed one.
func (a *adapter) succeed(p *place, s *succession, uses []volumeUse) (secret string, _ error) {
	s.findLeftovers()
	s.addLeftovers()
	s.requireMounts(uses)
	lastTerms := s.last.files[checkout.Top].Terms
	s.setTerms(checkout.Terms{TrackedOnly: s.origins.trackedOnly, Removed: lastTerms.Removed})
	changes := checkout.NewMerge(s.have, s.files()).Changes()
	hasSameFiles := s.last.isDeployed && s.files().SameContent(s.last.files)
	removes := a.swarm.RemovesLeftovers && len(changes.Leftovers) > 0
	if hasSameFiles && !removes && !s.needsAnotherRound(changes) {
		changes.Added, changes.Replaced, changes.Removed, changes.Held = nil, nil, nil, nil
		a.addChanges(p, s.tree, changes, uses)
		a.keepSecret(p, s.last.name)
		return s.last.name, nil
	}
	terms := s.trim(removes)
	if hasSameFiles {
		terms.Round = lastTerms.Round + 1
	}
	strays := s.strays()
	if len(strays) > 0 && !s.have.HoldsData && s.holder != nil {
		a.warn(p, "only volume %s on node %s still has %s; a task on another node starts without them, unless you "+
			"deploy from a checkout that has them", a.volumeName(p.root), s.holder.name(),
			List(inProject(p.root, strays)))
	}
	_, exists := a.volumes[a.volumeName(p.root)]
	isUnknown := exists && s.last.files == nil && s.holder == nil && a.silentNode(p.binds...) != nil
	terms.Incomplete = terms.Incomplete || isUnknown
	s.setTerms(terms)
	if err := s.fetchLeftovers(a.swarm.Archives); err != nil {
		return "", err
	}
	if exists {
		a.addChanges(p, s.tree, checkout.NewMerge(s.have, s.files()).Changes(), uses)
	}
	secret = a.seedName(p.root)
	return secret, a.pack(secret, p.root, s.tree)
}

// needsAnotherRound reports whether the deployed seed has files that were left alone, and would arrive now: what tasks
// had written in their group is gone, or git tracks them. A stored seed of 0.5 waits for an edit, so that an upgrade
// restarts nothing.
func (s *succession) needsAnotherRound(c checkout.Changes) bool {
	if _, isPartial := s.have.Changed[checkout.Top]; isPartial || !s.hasArrived() || !s.last.files.HasOrigins() {
		return false
	}
	want := s.files()
	isEdit := func(name string) bool { return !want[name].Carried && !s.have.Sent[name].SameContent(want[name]) }
	isTracked := func(name string) bool { return want[name].IsTracked() && !s.last.files[name].IsTracked() }
	return slices.ContainsFunc(c.Replaced, isEdit) || slices.ContainsFunc(c.Added, isTracked)
}

// keepSecret has the stack use a version of a seed that the swarm has.
func (a *adapter) keepSecret(p *place, name string) {
	spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}}
	a.Secrets = append(a.Secrets, compose.Secret{Key: p.root, External: true, Spec: spec})
}

// addChanges reports what becomes of the files of a place's volume.
func (a *adapter) addChanges(p *place, t *tree, c checkout.Changes, uses []volumeUse) {
	c.Conflicts = slices.DeleteFunc(c.Conflicts, t.isLeftOut)
	use := uses[max(0, slices.IndexFunc(uses, func(u volumeUse) bool { return !u.ReadOnly }))]
	f := newFileChanges(p.root, c, mountOf(use.service, use.Mount))
	if len(t.origins.withheld) > 0 {
		f.Warnings = append(f.Warnings, withheldWarning(p, p.root, t.origins))
	}
	a.Files = append(a.Files, f)
}

func withheldWarning(p *place, root string, o *origins) string {
	remedy := "run `git add`, or to send all files,"
	if o.repository == nil {
		remedy = "deploy from a git checkout, or to send all files,"
	}
	return fmt.Sprintf("%s is not sent: %s started empty, so it receives only what git tracks; %s write %s",
		List(inProject(root, o.withheld)), root, remedy, line(p.Bind, compose.MountCopy))
}
