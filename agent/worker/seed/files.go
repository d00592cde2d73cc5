package seed

import checkout "github.com/meshswarm/meshswarm/state/projectfiles"

// Files lists a seed or a volume, and Entry is one of its files, directories and links.
type (
	Files = checkout.Files
	Entry = checkout.Entry
)

// The kinds of an Entry.
const (
	Directory = checkout.Directory
	File      = checkout.File
	Link      = checkout.Link
)

// top is the name of a volume's own directory.
const top = checkout.Top
