package seed

import "github.com/meshswarm/meshswarm/state/projectfiles"

// Files lists a seed or a volume, and Entry is one of its files, directories and links.
type (
	Files = projectfiles.Files
	Entry = projectfiles.Entry
)

// The kinds of an Entry.
const (
	Directory = projectfiles.Directory
	File      = projectfiles.File
	Link      = projectfiles.Link
)

// top is the name of a volume's own directory.
const top = projectfiles.Top
