package project

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/checkout"
	"github.com/meshswarm/meshswarm/raft/state"
)

// On a node, project paths stay bind mounts, because other programs there may renew them. A task sees an edit at once,
// but most programs read their settings only when they start.

// guessableSize is the size, in bytes, below which a file's hash would give away its content.
const guessableSize = 64

// followEdits labels the containers that bind a read-only place with a digest of its files, so that a deploy on the
// node replaces their tasks after an edit. A deploy from elsewhere keeps the digest.
func (a *adapter) followEdits(p *place) {
	if p.As != "" || !a.isOwn(p) || !a.swarm.RecordsOrigins {
		return
	}
	digest := ""
	if !a.Machine.Remote && !a.isWritten(p) {
		digest = a.digestOf(p)
	}
	for _, b := range p.binds {
		target, c := path.Clean(b.Target), a.container(b)
		deployed := command.ValueOf(a.swarm.Deployed[a.Service(b.Service).Spec.Name].TaskTemplate.ContainerSpec)
		before := boundFiles(deployed.Labels)[target]
		digests := boundFiles(c.Labels)
		switch {
		case digest != "" && (before != "" || a.adopts(p.Path, "restarts its services when you deploy an edit")):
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
		c.Labels[checkout.LabelBoundFiles] = strings.Join(pairs, ",")
	}
}

// boundFiles returns the digests in checkout.LabelBoundFiles, by target.
func boundFiles(labels map[string]string) map[string]string {
	digests := map[string]string{}
	for pair := range strings.SplitSeq(labels[checkout.LabelBoundFiles], ",") {
		if i := strings.LastIndexByte(pair, '='); i > 0 {
			digests[pair[:i]] = pair[i+1:]
		}
	}
	return digests
}

// digestOf identifies the files of a place, or returns "" if it is large, or cannot be read. Everybody who sees the
// service sees the digest, so a file that may be a password counts by its time, and not by its content.
func (a *adapter) digestOf(p *place) string {
	t := a.newTree()
	t.isHidden = func(string) bool { return false }
	t.maxSize, t.maxEntries = state.MaxArchive, state.MaxArchiveEntries
	if t.read(a.Dir, p.Source, checkout.Top) != nil {
		return ""
	}
	sum := sha256.New()
	for _, e := range t.entries {
		content := e.hash
		mayBeSecret := e.isSecret || e.Mode&0o004 == 0 || e.Size < guessableSize
		if info, err := os.Stat(e.file); err == nil && mayBeSecret {
			content = fmt.Sprint(e.Size, info.ModTime().UnixNano())
		}
		fmt.Fprintf(sum, "%q %c %o %s\n", e.Name, e.Typeflag, e.Mode, content)
	}
	return fmt.Sprintf("%.6x", sum.Sum(nil))
}

// warnOfUnused warns that the files of this machine are not used, if they look like the project's and not like data.
func (a *adapter) warnOfUnused(p *place, source, why string) (warned bool) {
	isProjects := a.checkoutWins(p)
	if r := a.repositoryOf(a.Dir); !isProjects && r != nil && isDirWithFiles(p.Source) {
		prefix := r.nameOf(p.Source) + "/"
		for name := range r.tracked {
			isBelow := prefix == "./" || strings.HasPrefix(name, prefix)
			isProjects = isProjects || (isBelow && name != "." && !slices.Contains(placeholders, path.Base(name)))
		}
	}
	if !isProjects {
		return false
	}
	remedy := "edit them there"
	if !a.isWritten(p) {
		remedy += ", or to send yours, write " + line(p.Bind, compose.MountSend)
	}
	a.Files = append(a.Files, FileChanges{Path: p.Path, Warnings: []string{fmt.Sprintf("your files in %s are not "+
		"used: it stays the path %s of the nodes, because %s; %s. `x-mount: node` ends this warning", p.Path, source,
		why, remedy)}})
	return true
}
