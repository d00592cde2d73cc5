package api

import (
	"cmp"
	"strings"

	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/state"
)

// Gap puts a state.BackupGap into the words that `backup`, its rehearsal and `status` share.
type Gap state.BackupGap

// IsImage reports whether the gap is an image, or project files that are in one.
func (g Gap) IsImage() bool { return g.Cause == state.GapImage || g.Cause == state.GapFiles }

// IsPath reports whether Name is a path of a machine or of a task, and not the name of a volume or an image. Viewers
// get no Name then.
func (g Gap) IsPath() bool { return g.Name == "" || strings.HasPrefix(g.Name, "/") }

// IsArriving reports whether the gap is about to close without the user's help.
func (g Gap) IsArriving() bool { return (g.Pending || g.Cause == state.GapNotYet) && g.Err == "" }

// Title names the data in a sentence.
func (g Gap) Title() string {
	switch {
	case g.Cause == state.GapImage:
		return "image " + g.Name
	case g.Cause == state.GapFiles:
		return "the files of " + g.Service + " at " + cmp.Or(g.Name, g.Target)
	case g.Cause == state.GapDropped:
		return "the unnamed volume of " + g.Service + " at " + cmp.Or(g.Name, g.Target)
	case g.Name == "":
		return "the path that " + g.Service + " mounts at " + g.Target
	case g.IsPath():
		return "path " + g.Name
	}
	return "volume " + g.Name
}

// Where is Title with the node that has the data, if that is known.
func (g Gap) Where() string {
	if g.Node == "" {
		return g.Title()
	}
	return g.Title() + " on " + g.Node
}

// Why says why the backup lacks the data, as a clause that can follow "because".
func (g Gap) Why() string {
	switch {
	case g.IsImage() && g.Err != "":
		return "the upload fails: " + g.Err
	case g.IsImage() && g.Pending:
		return "the upload has not ended"
	case g.IsImage():
		return "no registry is known to have it, and the backup includes no images"
	case g.Err != "":
		return "its node cannot read it: " + g.Err
	}

	switch g.Cause {
	case state.GapStateOnly:
		return "the backup includes no volumes"
	case state.GapNotYet:
		return "its backup begins when its node is ready and has reported it"
	case state.GapTooLarge:
		return g.sizeText() + " would take more than half of its node's free disk"
	case state.GapUndecided:
		return "the upgrade adds only paths that are known to have at most " + units.BytesSize(state.MaxUpgradedPath)
	case state.GapOptedOut:
		return "service " + g.Service + " exempts it with `x-backup: false`"
	case state.GapOfOldRule:
		return "it is outside the project; `x-backup: true` on the mount includes it"
	case state.GapShared:
		return "it is on storage that is not the node's own"
	case state.GapDropped:
		return "it ends with its task; a named volume there is kept"
	}
	return "a newer manager reports the cause " + string(g.Cause)
}

func (g Gap) sizeText() string {
	if g.Size == 0 {
		return "its snapshot"
	}
	return "a snapshot of at least " + units.BytesSize(float64(g.Size))
}

// Remedy says how to close a gap that IsMissing, and returns the one command that does so, or that shows more. Neither
// has a path, so viewers may see them.
func (g Gap) Remedy() (advice, command string) {
	inspect := strings.TrimSpace("meshswarm service inspect --pretty " + g.Service)

	switch {
	case g.IsImage() && g.Err != "":
		return "repair the upload, and repeat it", "meshswarm backup --images"
	case g.IsArriving():
		return "wait until it has arrived", "meshswarm status"
	case g.IsImage():
		return "include images", "meshswarm backup --images"
	case g.Err != "":
		return "make it readable, or exempt it with `x-backup: false` on the mount", inspect
	case g.Cause == state.GapStateOnly:
		return "include volumes", "meshswarm backup --volumes"
	case g.Cause == state.GapTooLarge || g.Cause == state.GapUndecided:
		return "decide with `x-backup: true` or `x-backup: false` on the mount, and deploy again", inspect
	}
	return "exempt it with `x-backup: false` on the mount", inspect
}
