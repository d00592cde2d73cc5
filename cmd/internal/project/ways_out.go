package project

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// `meshswarm cp` has the rules of `docker cp`: it follows a link at its destination, creates no parents, and does not
// turn a directory into something else, or the reverse. The commands that resolve a conflict have to allow for that.

// side is the checkout or the volume. Its functions take names in the volume.
type side struct {
	// kindOf returns "" for a missing entry.
	kindOf func(name string) projectfiles.Kind
	pathOf func(name string) string
	// shell comes before a command that runs there, task before a path in `cp`, and copyHere before the paths of a copy
	// to this side.
	shell, task, copyHere string
}

// waysOut returns the two commands that make an entry the same in the volume and in the checkout.
func (s *succession) waysOut(name string) string {
	ours, theirs := s.checkoutSide(), s.volumeSide(name)
	if source, err := os.Lstat(s.source); err == nil && source.Mode().Type() == fs.ModeSymlink && isFile(s.source) {
		theirs.copyHere += " -L" // the volume has the file that the link points to
	}

	return fmt.Sprintf("to keep the task's version, run `%s`; to overwrite it, run `%s`",
		ours.takeFrom(theirs, name), theirs.takeFrom(ours, name))
}

func (s *succession) checkoutSide() side {
	pathOf := func(name string) string { return fromHere(s.fileOf(name)) }
	return side{kindOf: s.kindInCheckout, pathOf: pathOf, copyHere: "meshswarm cp"}
}

// kindInCheckout follows no link but the source itself.
func (s *succession) kindInCheckout(name string) projectfiles.Kind {
	switch {
	case name == projectfiles.Top && isMissing(s.source):
		return ""
	case name == projectfiles.Top:
		return projectfiles.Directory
	case isFile(s.source):
		return projectfiles.File
	case s.kindInCheckout(path.Dir(name)) != projectfiles.Directory:
		return ""
	}

	info, err := os.Lstat(s.fileOf(name))
	switch {
	case err != nil:
		return ""
	case info.IsDir():
		return projectfiles.Directory
	case info.Mode().Type() == fs.ModeSymlink:
		return projectfiles.Link
	}
	return projectfiles.File
}

// volumeSide returns the volume as a service sees it that mounts an entry, for writing if possible.
func (s *succession) volumeSide(entry string) side {
	use := s.uses[0]
	for _, u := range s.uses {
		if u.sees(entry) && (!use.sees(entry) || (use.ReadOnly && !u.ReadOnly)) {
			use = u
		}
	}

	pathOf := func(name string) string {
		inMount, _ := filepath.Rel(path.Clean(use.VolumeOptions.Subpath), name) // both are relative
		return path.Join(use.Target, filepath.ToSlash(inMount))
	}
	return side{
		kindOf: s.kindInVolume, pathOf: pathOf,
		shell: "meshswarm exec " + use.service + " ", task: use.service + ":", copyHere: "meshswarm cp -a",
	}
}

func (s *succession) kindInVolume(name string) projectfiles.Kind {
	if name == projectfiles.Top {
		return projectfiles.Directory
	}
	if found, isChanged := s.have.Changed[name]; isChanged {
		return found.Kind
	}
	return s.have.Sent[name].Kind
}

// takeFrom returns the command line that makes an entry of this side what it is on the other.
func (to side) takeFrom(from side, name string) string {
	kind := from.kindOf(name)
	if kind == "" {
		return to.remove(name)
	}

	var steps []string
	source, destination := from.pathOf(name), to.pathOf(name)
	isDirectory := kind == projectfiles.Directory
	switch present := to.kindOf(name); {
	case present == "":
		steps = to.makeDirectory(path.Dir(name))
	case isDirectory != (present == projectfiles.Directory):
		steps = []string{to.remove(name)}
	case present == projectfiles.Link:
		destination = to.pathOf(path.Dir(name))
	}
	if isDirectory {
		source += "/."
	}

	steps = append(steps, to.copyHere+" "+shellWord(from.task+source)+" "+shellWord(to.task+destination))
	return strings.Join(steps, " && ")
}

func (to side) remove(name string) string {
	if to.kindOf(name) == projectfiles.Directory {
		return to.shell + "rm -r " + shellWord(to.pathOf(name))
	}
	return to.shell + "rm " + shellWord(to.pathOf(name))
}

// makeDirectory returns the commands, if any, that create a directory where a file or a link may be in the way.
func (to side) makeDirectory(dir string) (steps []string) {
	if to.kindOf(dir) == projectfiles.Directory {
		return nil
	}

	for name := dir; name != projectfiles.Top; name = path.Dir(name) {
		if kind := to.kindOf(name); kind == projectfiles.File || kind == projectfiles.Link {
			steps = append(steps, to.remove(name))
		}
	}
	return append(steps, to.shell+"mkdir -p "+shellWord(to.pathOf(dir)))
}
