package project

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/raft/state"
)

// The nodes of 0.4 cannot start a volume with a checkout's files, so the command has to guess what a mount is for. This
// file serves only such swarms (Swarm.Guesses), and the services that they have created, which keep their mounts
// until their stack has today's defaults.

// isCode reports whether a mount only serves development: it hides the image's code behind the laptop's.
func (a *adapter) isCode(b compose.Bind) bool {
	s := a.Service(b.Service)
	deployed, exists := a.swarm.Deployed[s.Spec.Name]
	wasGuessed := exists && !state.HabitPeers.In(deployed.Labels) // HabitPeers came with the same level as seeds
	if !a.swarm.Guesses && !wasGuessed {
		return false
	}
	chosenByUser := b.As != ""
	canBeSent := b.InProject() && a.Machine.Remote && !a.swarm.Old
	if chosenByUser || !canBeSent {
		return false
	}
	if a.swarm.nodeWithPath(b.Source) != nil || a.swarm.deployedMount(s, b.Target).Type != "" {
		return false
	}
	c := deployed.TaskTemplate.ContainerSpec
	if c == nil && a.silentNode(b) != nil {
		return false // that node may have the path
	}
	if c != nil && state.HasArchiveAt(c, b.Target) {
		return false // an earlier deploy has sent the files
	}
	hidesCode := slices.ContainsFunc(a.Services, func(o compose.Service) bool {
		return o.Build != nil && o.Spec.Labels[compose.LabelImage] == s.Spec.Labels[compose.LabelImage] &&
			holdsCode(b, o.Build)
	})
	return hidesCode && !a.adopts(b.Path, "is mounted, and keeps what tasks write")
}

// omitCode drops a mount for which isCode is true.
func (a *adapter) omitCode(b compose.Bind) {
	a.removeMount(b)
	remedy := "to keep that, write " + line(b, compose.MountCopy)
	if a.swarm.Guesses {
		remedy = "to send the files, write " + line(b, compose.MountSend)
	}
	text := fmt.Sprintf("service %s runs the code in its image, and loses what it writes to %s; %s", b.Service,
		b.Target, remedy)
	a.Conversions = append(a.Conversions, Conversion{Do: "omit", Path: b.Path, Text: text})
}

// instruction matches the instructions of a Dockerfile that say where files go. It captures the name, and the arguments
// without flags.
var instruction = regexp.MustCompile(`(?im)^\s*(FROM|WORKDIR|COPY|ADD)\s+(?:--(?:chown|chmod|link)\S*\s+)*(.*)`)

// holdsCode reports whether a mount hides the image's copy of the mount's own source. That source is the build's
// context, a directory above it, or src inside it.
func holdsCode(m compose.Bind, b *compose.Build) bool {
	from, target := "src", path.Clean(m.Target)
	if rel, err := filepath.Rel(m.Source, b.Context); err == nil && filepath.IsLocal(rel) {
		from, target = ".", path.Join(target, filepath.ToSlash(rel))
	} else if m.Source != filepath.Join(b.Context, from) {
		return false
	}
	text, file := []byte(b.Inline), cmp.Or(b.Dockerfile, "Dockerfile")
	if !filepath.IsAbs(file) {
		file = filepath.Join(b.Context, file)
	}
	if b.Inline == "" {
		text, _ = os.ReadFile(file) // the build reports it
	}
	const unknown = "$" // like a variable
	dir := unknown
	resolve := func(to string) string {
		if path.IsAbs(to) {
			return path.Clean(to)
		}
		return path.Join(dir, to)
	}
	for _, found := range instruction.FindAllStringSubmatch(string(text), -1) {
		args := strings.FieldsFunc(found[2], func(c rune) bool { return strings.ContainsRune("[]\", \t\r", c) })
		switch name := strings.ToUpper(found[1]); {
		case name == "FROM":
			dir = unknown
		case name == "WORKDIR" && len(args) == 1:
			dir = resolve(args[0])
		case len(args) == 2 && (path.Clean(args[0]) == "." || path.Clean(args[0]) == from):
			to := resolve(args[1])
			if path.Clean(args[0]) != from {
				to = path.Join(to, from)
			}
			if to == target || strings.Contains(to, unknown) {
				return true
			}
		}
	}
	return false
}

// byContent guesses the kind of a path that the swarm knows nothing of, from what this machine has there. The paths
// below it have been decided already.
func (a *adapter) byContent(p *place) (kind string) {
	var separate []string
	writes := p.writes
	for _, o := range a.places {
		if !o.isBelow(p.Path) {
			continue
		}
		if o.kind == compose.MountVolume || (p.writes && isFile(o.Source)) {
			separate = append(separate, o.Source)
			writes = true
		}
	}
	switch missing := isMissing(p.Source); {
	case missing && (!writes || looksLikeFile(p.Path, p.Target)):
		p.missing = true
	case missing, isDir(p.Source) && writes && !hasFiles(p.Source, separate):
		return compose.MountVolume
	}
	return compose.MountSend
}
