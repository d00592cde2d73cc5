package project

import (
	"fmt"
	"path"
	"slices"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/checkout"
)

// With today's defaults (Swarm.TodaysDefaults), a path gets the form that a first deploy would give it, unless that
// would hide data. Without them it keeps its form, and Report.Lacks says what would change. Two stored forms cannot be
// kept, so they stop a deploy without those defaults: a plain archive, and dropped code (dropped_code.go).

// adopts reports whether a change is made that today's defaults bring, and records it in Adopts or Lacks.
func (a *adapter) adopts(path, change string) bool {
	list := &a.Lacks
	if a.swarm.TodaysDefaults {
		list = &a.Adopts
	}
	if text := path + " " + change; !slices.Contains(*list, text) {
		*list = append(*list, text)
	}
	return a.swarm.TodaysDefaults
}

// hold records why today's defaults leave a path as it is.
func (a *adapter) hold(p *place, format string, args ...any) {
	if a.swarm.TodaysDefaults {
		a.Held = append(a.Held, p.Path+" "+fmt.Sprintf(format, args...))
	}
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
	t.isHidden = func(name string) bool {
		return slices.ContainsFunc(a.places, func(o *place) bool {
			isApart := o.As != "" || a.existingRoot(o.Path) == o.Path
			return o.Path == p.Path+"/"+name && isApart && isDir(o.Source)
		})
	}
	if a.checkSource(p, p.Source) != nil || t.read(a.Dir, p.Source, checkout.Top) != nil {
		return false
	}
	var tracked []string
	for _, e := range t.entries {
		if e.hash != "" && !slices.Contains(placeholders, path.Base(e.Name)) {
			tracked = append(tracked, e.Name)
		}
	}
	switch {
	case len(tracked) > 0 && a.adopts(p.Path, "receives the files that git tracks"):
		return true
	case len(tracked) > 0:
		p.missed = fmt.Sprintf("%s is not sent, because %s started empty; deploy with --adopt-defaults, or write %s",
			List(inProject(p.Path, tracked)), p.Path, line(p.Bind, compose.MountCopy))
	case len(t.origins.withheld) > 0 && t.origins.repository != nil && !isImported:
		p.withheld = t.origins
	}
	return false
}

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
