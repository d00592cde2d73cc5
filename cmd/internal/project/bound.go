package project

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// On a node, project paths stay bind mounts, because other programs there may renew them. A task sees an edit at once,
// but most programs read their settings only when they start.

// guessableSize is the size, in bytes, below which a file's hash would give away its content.
const guessableSize = 64

// followEdits labels the containers that bind a place with a digest of its files, so that a deploy on the node replaces
// their tasks after an edit. A deploy from elsewhere keeps the digest.
func (a *adapter) followEdits(p *place) {
	if p.As != "" || !a.isOwn(p) {
		return
	}
	digest := ""
	if !a.Machine.Remote {
		digest = a.digestOf(p)
	}
	for _, b := range p.binds {
		target, c := path.Clean(b.Target), a.container(b)
		before := a.deployedDigest(b)
		digests := boundFiles(c.Labels)
		switch {
		case digest != "" && (before != "" || a.swarm.TodaysDefaults || a.isEditedSinceUpdate(p, b)):
			digests[target] = digest
		case before != "":
			digests[target] = before
		default:
			continue
		}
		if before != "" && digests[target] != before {
			a.Files = append(a.Files, FileChanges{Path: p.Path, Unknown: true})
		}
		if c.Labels == nil {
			c.Labels = map[string]string{}
		}
		var pairs []string
		for _, target := range slices.Sorted(maps.Keys(digests)) {
			pairs = append(pairs, target+"="+digests[target])
		}
		c.Labels[projectfiles.LabelBoundFiles] = strings.Join(pairs, ",")
	}
}

// deployedDigest returns the digest that the deployed service has for a mount, or "".
func (a *adapter) deployedDigest(b compose.Bind) string {
	deployed := pointer.Value(a.swarm.Deployed[a.Service(b.Service).Spec.Name].TaskTemplate.ContainerSpec)
	return boundFiles(deployed.Labels)[path.Clean(b.Target)]
}

// isEditedSinceUpdate reports whether a place has a file that is newer than a mount's service. The first digest
// replaces the tasks, so a stack with older defaults gets it only then.
func (a *adapter) isEditedSinceUpdate(p *place, b compose.Bind) bool {
	updated := a.swarm.updated[a.Service(b.Service).Spec.Name]
	return slices.ContainsFunc(a.ownFiles(p), func(f ownFile) bool { return f.edited.After(updated) })
}

// boundFiles returns the digests in projectfiles.LabelBoundFiles, by target.
func boundFiles(labels map[string]string) map[string]string {
	digests := map[string]string{}
	for pair := range strings.SplitSeq(labels[projectfiles.LabelBoundFiles], ",") {
		if i := strings.LastIndexByte(pair, '='); i > 0 {
			digests[pair[:i]] = pair[i+1:]
		}
	}
	return digests
}

// digestOf identifies the files of a place that users edit, or returns "" if it has none. Those are all files of a
// small place that is read-only or a single file. Other places may hold data, so only the files that git tracks count
// there. A database or a log that tasks can write to never counts.
func (a *adapter) digestOf(p *place) string {
	var lines []string
	if !a.isWritten(p) || (isFile(p.Source) && !isLogOrDatabase(p.Source)) {
		lines = a.describeFiles(p.Source)
	}
	if lines == nil {
		lines = a.describeTracked(p.Source)
	}
	if lines == nil {
		return ""
	}
	sum := sha256.Sum256([]byte(strings.Join(lines, "\n")))
	return fmt.Sprintf("%.6x", sum[:])
}

// describeFiles returns a line for each entry of a path, or nil if it is large, or cannot be read. Everybody who sees
// the service sees the digest, so a file that may be a password counts by its time, and not by its content.
func (a *adapter) describeFiles(source string) (lines []string) {
	t := a.newTree()
	t.isHidden = func(string) bool { return false }
	t.maxSize, t.maxEntries = state.MaxArchive, state.MaxArchiveEntries
	if t.read(a.Dir, source, projectfiles.Top) != nil {
		return nil
	}
	for _, e := range t.entries {
		content := e.hash
		mayBeSecret := e.isSecret || e.Mode&0o004 == 0 || e.Size < guessableSize
		if info, err := os.Stat(e.file); err == nil && mayBeSecret {
			content = sizeAndTime(info)
		}
		lines = append(lines, fmt.Sprintf("%q %c %o %s", e.Name, e.Typeflag, e.Mode, content))
	}
	return lines
}

// describeTracked returns a line for each file at or below a path that git tracks.
func (a *adapter) describeTracked(source string) (lines []string) {
	r := a.repositoryOf(source)
	if r == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(r.tracked)) {
		file := filepath.Join(r.dir, name)
		if !isInside(source, file) || slices.Contains(placeholders, path.Base(name)) {
			continue
		}
		info, err := os.Stat(file)
		if err != nil || !info.Mode().IsRegular() || isLogOrDatabase(file) {
			continue
		}
		content := cmp.Or(strings.Join(a.describeFiles(file), ""), sizeAndTime(info))
		lines = append(lines, fmt.Sprintf("%q %s", name, content))
	}
	return lines
}

func sizeAndTime(info fs.FileInfo) string { return fmt.Sprint(info.Size(), info.ModTime().UnixNano()) }
