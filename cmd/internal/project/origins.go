package project

import (
	"io/fs"
	"path"
	"path/filepath"
	"slices"

	"github.com/meshswarm/meshswarm/state/caches"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// origins finds out what git makes of the entries of a seed.
type origins struct {
	// repository is nil for a project without git.
	repository *repository
	// top is the directory at which the .gitignore files begin to count.
	top string
	// before is the deployed seed, if any. It knows what a checkout without .git or .gitignore cannot tell.
	before projectfiles.Files
	// trackedOnly leaves out all that is not tracked. If doubtsNew is set, too, a project without git tracks only
	// what is in before.
	trackedOnly, doubtsNew bool
	// sendsDatabases is set if the databases that git tracks are sent.
	sendsDatabases bool
	// written has what tasks have changed in the volume.
	written projectfiles.Files
	// keptApart has the paths whose ignored files are left out, because the user has made them plain volumes.
	keptApart []string
	// withheld has the files that are left out although git does not ignore them.
	withheld []string
	// groups has those of before, once hasGroup was called.
	groups map[string]bool
}

// originsOf returns what git makes of the files at a source, apart from what earlier deploys have recorded.
func (a *adapter) originsOf(source string) *origins {
	o := &origins{repository: a.repositoryOf(source), top: topOf(a.Dir)}
	if !isInside(o.top, source) {
		o.top = source
	}
	return o
}

func (o *origins) tracks(file string) bool { return o.repository != nil && o.repository.tracks(file) }

// ignores reports whether a .gitignore lists a file that git does not track. The file need not exist.
func (o *origins) ignores(file string) bool {
	dir := filepath.Dir(file)
	rules, ignored, _ := ignoreRulesAbove(o.top, dir) // reading the tree reports an invalid file
	rules, _ = rules.with(dir)
	return !o.tracks(file) && (ignored || rules.ignores(file, 0))
}

// of returns the marks of an entry.
func (o *origins) of(at position, kind fs.FileMode) projectfiles.Marks {
	if at.name == projectfiles.Top {
		return projectfiles.Marks{Origin: projectfiles.Tracked}
	}
	marks := projectfiles.Marks{Origin: o.origin(at, kind), Group: at.group}
	if !o.tracks(at.file) && at.group == "" && !kind.IsDir() && caches.MayBeDatabase(at.name) {
		marks = projectfiles.Marks{Origin: projectfiles.Ignored, Group: path.Dir(at.name) + "/*"}
	}
	return marks
}

func (o *origins) origin(at position, kind fs.FileMode) projectfiles.Origin {
	isIgnored := at.group != ""
	sent := o.before[at.name]
	switch {
	case isIgnored && kind.IsDir():
		return projectfiles.Ignored
	case at.isMounted, o.tracks(at.file):
		return projectfiles.Tracked
	case o.repository == nil && sent.Origin == projectfiles.Tracked && sent.Group != "":
		return projectfiles.Tracked // by `git add -f`
	case isIgnored:
		return projectfiles.Ignored
	case o.repository != nil, sent.Origin == projectfiles.Untracked, o.doubtsNew && sent.Kind == "":
		return projectfiles.Untracked
	}
	return projectfiles.Tracked
}

// groupBefore returns the group of an entry in the deployed seed, if the checkout has neither .git nor a .gitignore.
func (o *origins) groupBefore(at position) string {
	if o.repository != nil || len(at.rules) > 0 {
		return ""
	}
	if group := o.before[at.name].Group; group != "" {
		return group
	}
	// A new file has the group of its neighbors, if their pattern matches it.
	dir := path.Dir(at.name)
	for _, pattern := range []string{"*", "*" + path.Ext(at.name)} {
		if o.before[at.name].Kind == "" && o.hasGroup(dir+"/"+pattern) {
			return dir + "/" + pattern
		}
	}
	return ""
}

func (o *origins) hasGroup(group string) bool {
	if o.groups == nil {
		o.groups = map[string]bool{}
		for _, e := range o.before {
			o.groups[e.Group] = true
		}
	}
	return o.groups[group]
}

// leavesOut reports whether an entry is not sent, because the volume does not receive files of its origin there.
func (o *origins) leavesOut(at position, kind fs.FileMode, origin projectfiles.Origin) bool {
	isWithheld := o.trackedOnly && origin != projectfiles.Tracked
	isIgnored := origin == projectfiles.Ignored || (at.isMounted && !kind.IsDir() && o.ignores(at.file))
	isApart := slices.ContainsFunc(o.keptApart, func(dir string) bool { return isInside(dir, at.file) })
	if !isWithheld && !(isIgnored && isApart) {
		return false
	}
	return !kind.IsDir() || !o.tracks(at.file) // an ignored directory may have a file that is not
}

// withhold records the files at or below an entry that is left out, unless git ignores them or they arrive otherwise.
func (t *tree) withhold(at position, info fs.FileInfo, origin projectfiles.Origin) {
	switch {
	case origin != projectfiles.Untracked, t.isHidden(at.name), slices.Contains(placeholders, info.Name()):
	case info.IsDir():
		sent := len(t.entries)
		_ = t.addDirectory(at) // what cannot be read is a program's data
		t.entries = t.entries[:sent]
	case info.Mode().IsRegular() && !isLogOrDatabase(at.file) && !caches.IsInLogsOrCache(at.name):
		t.origins.withheld = append(t.origins.withheld, at.name)
	}
}
