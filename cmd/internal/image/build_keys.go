package image

import "io/fs"

// isKey reports whether a local file is a key of a swarm, which no build gets. It fails for a file that has other
// settings, too.
func (c *buildContext) isKey(e contextEntry, d fs.DirEntry) (bool, error) {
	if d.IsDir() || d.Type() == fs.ModeSymlink {
		return false, nil
	}

	key := c.finder.InFile(e.path)
	if key.Embedded {
		return true, key.RefusalOfBuild(e.name)
	}
	if key.Found() {
		c.keyNotes = append(c.keyNotes, key.LeftOutOfBuild(e.name))
	}
	return key.Found(), nil
}
