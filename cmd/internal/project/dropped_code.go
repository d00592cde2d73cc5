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

// This file recognizes stored services from which 0.4 has dropped the mount of their source code. Mounting it unasked
// would put all their replicas on one node.

// lacksCode reports whether a mount would hide the image's code behind the checkout's, and a deployed service of that
// time runs without it.
func (a *adapter) lacksCode(b compose.Bind) bool {
	s := a.Service(b.Service)
	deployed, exists := a.swarm.Deployed[s.Spec.Name]
	if !exists || state.HabitPeers.In(deployed.Labels) { // every later service has that habit
		return false
	}

	chosenByUser := b.As != ""
	canBeSent := b.InProject() && a.Machine.Remote
	if chosenByUser || !canBeSent {
		return false
	}
	if a.swarm.nodeWithPath(b.Source) != nil || a.swarm.deployedMount(s, b.Target).Type != "" {
		return false
	}
	if c := deployed.TaskTemplate.ContainerSpec; c != nil && state.HasArchiveAt(c, b.Target) {
		return false // an earlier deploy has sent the files
	}

	return slices.ContainsFunc(a.Services, func(o compose.Service) bool {
		return o.Build != nil && o.Spec.Labels[compose.LabelImage] == s.Spec.Labels[compose.LabelImage] &&
			holdsCode(b, o.Build)
	})
}

// refuseCode stops the deploy for a mount for which lacksCode is true.
func (a *adapter) refuseCode(b compose.Bind) {
	a.removeMount(b)
	a.errs = append(a.errs, fmt.Errorf("%sservice %s: %s: it is deployed without this mount, and runs the code in its "+
		"image: deploy once with --adopt-defaults to mount it, which puts all its tasks on one node, or write %s",
		b.At, b.Service, b.Path, line(b, compose.MountOmit)))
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
