package project

import (
	"path"
	"path/filepath"
	"slices"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// Two forms that 0.4 has stored cannot be kept: a plain archive, and dropped code (dropped_code.go). Today's forms may
// put all replicas on one node, so a deploy stops unless its stack has today's defaults (Swarm.TodaysDefaults).

// adopts reports whether a change is made that today's defaults bring, and then records it in Adopts.
func (a *adapter) adopts(path, change string) bool {
	text := path + " " + change
	if a.swarm.TodaysDefaults && !slices.Contains(a.Adopts, text) {
		a.Adopts = append(a.Adopts, text)
	}
	return a.swarm.TodaysDefaults
}

// plainChange says what today's defaults do to a path that is deployed as a plain archive.
func (a *adapter) plainChange(p *place) string {
	if a.isWritten(p) && p.As == "" {
		return "becomes writable, and keeps what tasks write"
	}
	return "is sent with its modes and links"
}

// staysPlain reports whether a path is deployed as a plain archive, and may not get another form. That could change
// the modes of its files, or put all replicas on one node.
func (a *adapter) staysPlain(p *place) bool {
	if !a.wasSentPlain(p.Path) {
		return false
	}
	return isMissing(p.Source) || !a.adopts(p.Path, a.plainChange(p))
}

// startsReceiving reports whether the plain volume of a place gets the checkout's tracked files from now on. As long as
// there are none, it stays plain.
func (a *adapter) startsReceiving(p *place) bool {
	volume := a.volumeName(p.Path)
	if p.As != "" || !a.isOwn(p) || a.wasSent(p.Path) || a.isBound(p) {
		return false
	}
	isImported := a.volumes[volume] == ""
	if isImported && (!a.Machine.Remote || a.swarm.nodeWithFiles(p.Source) != nil) {
		return false // it stays the node's directory
	}
	t := a.newTree()
	t.origins = a.originsOf(p.Source)
	t.origins.trackedOnly = true
	t.origins.doubtsNew = !a.isEmpty(volume)
	t.origins.sendsDatabases = a.sendsDatabases(p, volume) && !a.wasImported(volume)
	t.isHidden = func(name string) bool {
		return slices.ContainsFunc(a.places, func(o *place) bool {
			isApart := o.As != "" || a.existingRoot(o.Path) == o.Path
			return o.Path == p.Path+"/"+name && isApart && isDir(o.Source)
		})
	}
	if a.checkSource(p, p.Source) != nil || t.read(a.Dir, p.Source, projectfiles.Top) != nil {
		return false
	}

	isContent := func(e entry) bool { return e.hash != "" && !slices.Contains(placeholders, path.Base(e.Name)) }
	if slices.ContainsFunc(t.entries, isContent) {
		return true
	}

	if !a.wasImported(volume) {
		a.reportTrackedDatabases(p, p.Path, t, func(name string) string { return filepath.Join(p.Source, name) })
	}

	// An import has brought the files that were there then. Only git can tell that others are meant to arrive, too.
	mayHaveThem := isImported || (a.wasImported(volume) && t.origins.repository == nil)
	if len(t.origins.withheld) > 0 && !mayHaveThem {
		p.withheld = t.origins
	}
	return false
}

// wasImported reports whether the user has created a volume, and not a task.
func (a *adapter) wasImported(volume string) bool { return a.swarm.Volumes[volume] == "" }

// isEmpty reports whether a volume is known to have nothing that a task or a user has put there.
func (a *adapter) isEmpty(volume string) bool {
	isReported := false
	for _, n := range a.swarm.Nodes {
		if n.Silent != nil || len(n.ChangedFiles[volume]) > 0 {
			return false
		}
		isReported = isReported || n.Contents[volume] != nil
	}
	return isReported
}
