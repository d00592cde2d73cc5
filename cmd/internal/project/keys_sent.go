package project

import (
	"fmt"
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// Commands before 0.7 have sent keys like any other file. The next deploy takes them out of the swarm, even if they
// have left the checkout since, and says how to replace them.

// maxSentKey is the size, in bytes, of the largest deployed file that is fetched to see whether it is a key.
const maxSentKey = 16 << 10

// sentKeys returns the keys in a deployed version that a tree lacks, by their names.
func (a *adapter) sentKeys(last version, t *tree) (map[string]keyfile.Key, error) {
	keys, local := map[string]keyfile.Key{}, t.files()
	var small []string
	for _, name := range last.files.Names() {
		e := last.files[name]
		switch {
		case e.Kind != projectfiles.File, e.Size == 0, local[name].Kind != "":
		case e.Size <= maxSentKey:
			small = append(small, name)
		case t.keys.leftOut[name].Found():
			keys[name] = t.keys.leftOut[name]
		}
	}

	contents, err := a.swarm.Archives.Read(last.id, small)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDeployedFiles, err)
	}
	for _, name := range small {
		if key := t.keys.finder.In(name, contents[name]); key.Found() {
			keys[name] = key
		}
	}
	return keys, nil
}

// warnOfSentKeys says how to replace keys that tasks and deployers could read.
func (a *adapter) warnOfSentKeys(root string, keys map[string]keyfile.Key) {
	var warnings []string
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		key, path := keys[name], inProject(root, []string{name})[0]
		warnings = append(warnings, fmt.Sprintf("%s, and an earlier deploy has sent it. This one removes it, but "+
			"tasks and deployers may have read it: %s", key.Describe(path), key.Kind.Rotation()))
	}
	if warnings != nil {
		a.Files = append(a.Files, FileChanges{Path: root, Warnings: warnings})
	}
}

// findVersionsWithKeys adds to Report.WithKeys the versions of a secret that have any of the keys in the last one.
func (a *adapter) findVersionsWithKeys(secret string, last version, keys map[string]keyfile.Key) error {
	hashes := map[string]bool{}
	for name := range keys {
		if hash := last.files[name].Hash; hash != "" {
			hashes[hash] = true
		}
	}
	if len(hashes) == 0 {
		return nil
	}

	for _, s := range a.swarm.Secrets {
		if s.Spec.Name != secret && s.Spec.Labels[state.LabelVersionOf] != secret {
			continue
		}

		files, err := a.swarm.Archives.List(s.ID)
		if err != nil {
			return fmt.Errorf("%w: %w", errDeployedFiles, err)
		}
		if slices.ContainsFunc(files.Names(), func(name string) bool { return hashes[files[name].Hash] }) {
			a.WithKeys = append(a.WithKeys, s.Spec.Name)
		}
	}
	return nil
}

// screenSent reports the keys of a read-only path. Its next version replaces the deployed one whole.
func (a *adapter) screenSent(p *place, secret string, t *tree) error {
	if err := a.reportKeys(p.Path, t.keys); err != nil {
		return err
	}

	last, err := a.lastVersion(secret)
	if last.files == nil && len(t.keys.leftOut) == 0 {
		return nil // without a sign of a key, a version that cannot be read must not prevent its replacement
	}
	if err != nil {
		return err
	}

	keys, err := a.sentKeys(last, t)
	if err != nil {
		return err
	}
	a.warnOfSentKeys(p.Path, keys)
	return a.findVersionsWithKeys(secret, last, keys)
}

// screenSeed reports the keys of a seed, and finds those that have to leave its volume.
func (a *adapter) screenSeed(s *succession) error {
	if err := a.reportKeys(s.place.root, s.keys); err != nil {
		return err
	}

	keys, err := a.sentKeys(s.last, s.tree)
	if err != nil {
		return err
	}

	wasRemoved := projectfiles.ParseShortNames(s.last.files[projectfiles.Top].Terms.Removed)
	for name, key := range s.keys.leftOut {
		isOnlyInVolume := s.have.Sent[name].Size > 0 && s.last.files[name].Kind == ""
		if isOnlyInVolume && !wasRemoved.Has(name) {
			keys[name] = key
		}
	}

	s.sentKeys = slices.Sorted(maps.Keys(keys))
	for _, name := range s.sentKeys {
		if _, stays := s.leftover(name); stays && keys[name].Embedded && !a.swarm.RemovesLeftovers {
			return fmt.Errorf("the deployed %s, and %w: deploy from a checkout that has the file without it, or "+
				"remove the file with --remove-leftovers", keys[name].Describe(s.pathOf(name)), keyfile.ErrRefused)
		}
	}
	a.warnOfSentKeys(s.place.root, keys)
	return a.findVersionsWithKeys(a.seedName(s.place.root), s.last, keys)
}

// blankKeptKeys replaces by empty files the keys that a node would not remove, because tasks have written beside them.
func (s *succession) blankKeptKeys() {
	if len(s.sentKeys) == 0 {
		return
	}

	merge := projectfiles.NewMerge(s.have, s.files())
	for _, name := range s.sentKeys {
		if merge.Keeps(name) {
			s.requireFile(name)
		}
	}
}
