package image

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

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

// refuseKeysInGit refuses a context that sends the objects of a repository which tracks a key. It does not help that
// the file itself is left out, or is listed in .dockerignore.
func (c *buildContext) refuseKeysInGit() error {
	sent := map[string]bool{}
	repositories := map[string]string{} // the name of each in its context, by its working tree
	for _, e := range c.entries {
		sent[e.path] = true
		if above, _, isObject := strings.Cut("/"+e.name, "/.git/objects/"); isObject && e.size() > 0 {
			inRepository := len("/"+e.name) - len(above)
			repositories[e.path[:len(e.path)-inRepository+1]] = strings.TrimPrefix(above, "/")
		}
	}

	for _, dir := range slices.Sorted(maps.Keys(repositories)) {
		keys := c.finder.InGit(dir, func(file string) bool { return sent[file] })
		if len(keys) > 0 {
			name, top := slices.Min(slices.Collect(maps.Keys(keys))), repositories[dir]
			return keys[name].RefusalOfGit(path.Join(top, name), "add "+path.Join(top, ".git")+" to .dockerignore")
		}
	}
	return nil
}
