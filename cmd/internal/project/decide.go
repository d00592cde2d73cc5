package project

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/raft/state"
)

// place is a path that services mount. All of them get the same thing in its place.
type place struct {
	compose.Bind                // the first
	binds        []compose.Bind // all
	writes       bool
	// kind is a value of x-mount, or "" while it is open. known is set if that is what has been deployed.
	kind  string
	known bool
	// chosen is set if the user has preferred the nodes' directory to the path's volume, without x-mount.
	chosen bool
	// missing is set if neither this machine nor a node has the path, so that an empty directory is sent.
	missing bool
	// silent is a node that does not answer, if the path stays one of the nodes because that node may have it.
	silent *Node
	// root is the path that the volume stands for: this one, or one above it.
	root string
	// former replaces the source and options of a path of the node: it was deployed from another checkout.
	former *mount.Mount
	// err is why it cannot be deployed.
	err error
}

// below returns a path relative to another one, and whether it is inside of that.
func below(dir, p string) (string, bool) {
	rest, ok := strings.CutPrefix(p, strings.TrimSuffix(dir, "/")+"/")
	return rest, ok && !strings.HasPrefix(rest+"/", "../")
}

func (p *place) isBelow(dir string) bool {
	_, ok := below(dir, p.Path)
	return ok
}

// line returns the mount in the long form, with a value of x-mount.
func line(b compose.Bind, as string) string {
	return fmt.Sprintf("`- {type: bind, source: %s, target: %s%s, x-mount: %s}`", b.Path, b.Target,
		map[bool]string{true: ", read_only: true"}[b.ReadOnly], as)
}

// findPlaces groups the project's bind mounts by their paths, each before those below it.
func (a *adapter) findPlaces() {
	for _, b := range a.Binds {
		if a.isCode(b) {
			a.leftOut = append(a.leftOut, b)
			continue
		}
		i := slices.IndexFunc(a.places, func(p *place) bool { return p.Path == b.Path })
		if i < 0 {
			i, a.places = len(a.places), append(a.places, &place{Bind: b})
		}
		p := a.places[i]
		if b.As != "" && p.As != "" && b.As != p.As {
			p.err = fmt.Errorf("it has `x-mount: %s`, and %s in service %s: keep one of them", p.As, b.As, b.Service)
		}
		p.binds, p.writes, p.As = append(p.binds, b), p.writes || !b.ReadOnly, cmp.Or(p.As, b.As)
	}
	slices.SortStableFunc(a.places, func(x, y *place) int { return cmp.Compare(x.Path+"/", y.Path+"/") })
}

// isCode reports whether a mount only serves development: it hides the image's code behind the laptop's.
func (a *adapter) isCode(b compose.Bind) bool {
	s := a.Service(b.Service)
	if b.As != "" || !b.InProject() || !a.Machine.Remote || a.swarm.Old || a.swarm.holder(b.Source, false) != nil ||
		a.swarm.deployedMount(s, b.Target).Type != "" {
		return false
	}
	if c := a.swarm.Deployed[s.Spec.Name].TaskTemplate.ContainerSpec; c == nil && a.silentNode(b) != nil ||
		c != nil && state.HasArchiveAt(c, b.Target) {
		return false
	}
	return slices.ContainsFunc(a.Services, func(o compose.Service) bool {
		return o.Build != nil && o.Spec.Labels[compose.LabelImage] == s.Spec.Labels[compose.LabelImage] &&
			holdsCode(b, o.Build)
	})
}

// decide chooses the kind of each place: first by what the swarm has, then by what this machine has.
func (a *adapter) decide() {
	for _, p := range a.places {
		if p.err == nil {
			p.kind, p.err = a.byHistory(p)
		}
	}
	for _, p := range slices.Backward(a.places) {
		if p.kind == "" && p.err == nil {
			p.kind = a.byContent(p)
		}
	}
	for _, p := range a.places {
		above := a.volumeAbove(p)
		if above != nil && p.As == "" && !p.known && p.kind != compose.MountNode && !namesFile(p) && p.err == nil {
			p.kind = compose.MountVolume
		}
		if p.kind == compose.MountVolume {
			p.root = cmp.Or(a.existingRoot(p.Path), command.ValueOf(above).root, p.Path)
			p.err = cmp.Or(p.err, a.checkVolume(p))
		}
	}
}

// likely returns the value of x-mount that is most likely meant.
func likely(p *place) string {
	if namesFile(p) || isDir(p.Source) && hasFiles(p.Source, nil) {
		return compose.MountSend
	}
	return compose.MountVolume
}

// namesFile reports whether a place is a file, or is missing and should be one.
func namesFile(p *place) bool {
	return isFile(p.Source) || !isDir(p.Source) && looksLikeFile(p.Path, p.Target)
}

func isFile(source string) bool {
	info, err := os.Stat(source)
	return err == nil && !info.IsDir()
}

func isDir(source string) bool {
	info, err := os.Stat(source)
	return err == nil && info.IsDir()
}

func isMissing(source string) bool {
	_, err := os.Stat(source)
	return errors.Is(err, fs.ErrNotExist)
}

func (a *adapter) volumeAbove(p *place) *place {
	for _, o := range a.places {
		if o.kind == compose.MountVolume && p.isBelow(o.Path) {
			return o
		}
	}
	return nil
}

// silentNode returns a node that does not answer, and may have the path of one of the mounts, or nil.
func (a *adapter) silentNode(binds ...compose.Bind) *Node {
	for i, n := range a.swarm.Nodes {
		if n.Silent != nil &&
			slices.ContainsFunc(binds, func(b compose.Bind) bool { return n.admits(&a.Service(b.Service).Spec) }) {
			return &a.swarm.Nodes[i]
		}
	}
	return nil
}

// byHistory returns the kind that x-mount, earlier deploys or the nodes' disks demand, or "".
func (a *adapter) byHistory(p *place) (kind string, _ error) {
	root := a.existingRoot(p.Path)
	volume, sent := root != "" && !isFile(p.Source), a.wasSent(p.Path)
	switch {
	case a.swarm.Old && p.As != "" && p.As != compose.MountNode:
		return "", fmt.Errorf("`x-mount: %s` needs meshswarm 0.4 on all nodes: upgrade them first", p.As)
	case p.As != "":
		p.known = p.As == compose.MountSend && sent || p.As == compose.MountVolume && volume
		return p.As, nil
	case a.swarm.Old, !p.InProject():
		return compose.MountNode, nil
	case sent:
		p.known = true
		return compose.MountSend, nil
	}
	inVolume, bound := volume && (root == p.Path || !namesFile(p)), a.isBound(p)
	switch {
	case bound && inVolume && a.volumes[a.volumeName(root)] != "":
		return a.byContest(p, a.volumeName(root))
	case bound:
		return compose.MountNode, nil
	case inVolume:
		if kind, err := a.byVolume(p, root); kind != "" || err != nil {
			return kind, err
		}
	}
	if !a.Machine.Remote || a.swarm.holder(p.Source, false) != nil || a.isBelowBound(p) {
		return compose.MountNode, nil
	}
	if source := a.givenUp(p); source != "" {
		return "", fmt.Errorf("the stack has files in %s on a node, which may be this path of another checkout: "+
			"write that path, or else %s", source, line(p.Bind, likely(p)))
	}
	return a.bySilentNode(p)
}

// bySilentNode is byHistory for a new path that no answering node has.
func (a *adapter) bySilentNode(p *place) (kind string, _ error) {
	n := a.silentNode(p.binds...)
	switch {
	case n == nil, cmp.Or(a.Machine.System, "linux") != "linux", a.hasArchive(a.emptySecretName(p.Path)):
		return "", nil
	case isMissing(p.Source): // any node can create it
		p.silent = n
		return compose.MountNode, nil
	}
	return "", fmt.Errorf("node %s does not answer, and may have that path: deploy when it is back or removed, or "+
		"write %s", n.name(), line(p.Bind, likely(p)))
}

// byVolume is byHistory for a path that is in the existing volume of root.
func (a *adapter) byVolume(p *place, root string) (kind string, _ error) {
	name := a.volumeName(root)
	mounted := slices.ContainsFunc(p.binds, func(b compose.Bind) bool {
		m := a.swarm.deployedMount(a.Service(b.Service), b.Target)
		return m.Source == name && state.ProjectPath(m) != "" &&
			path.Join(root, m.VolumeOptions.Subpath) == path.Clean(p.Path)
	})
	labelled, onNode := a.volumes[name] != "", a.swarm.holder(p.Source, true) != nil
	switch {
	case mounted, labelled && root == p.Path:
	// A volume without the label was imported for this path, or is a former named volume.
	case !labelled && (onNode || !a.Machine.Remote):
		if !onNode {
			a.note(p.Bind, "%s is a directory of the node; for the files of volume %s, write %s", p.Path, name,
				line(p.Bind, compose.MountVolume))
		}
		return "", nil
	case !p.writes && isDir(p.Source) && hasFiles(p.Source, nil):
		return "", fmt.Errorf("it has files here, and may be in volume %s, too: write %s, or volume", name,
			line(p.Bind, compose.MountSend))
	}
	p.known = mounted
	return compose.MountVolume, nil
}

// ends reports whether a path of a node could be a place's in another checkout.
func (p *place) ends(source string) bool {
	return strings.HasSuffix(path.Clean(source), strings.TrimSuffix(path.Clean("/"+p.Path), "/"))
}

// isBound reports whether a deployed service binds the path, or has the same path of another checkout in its place.
func (a *adapter) isBound(p *place) bool {
	for _, s := range a.swarm.Deployed {
		if slices.ContainsFunc(state.Binds(s.TaskTemplate.ContainerSpec),
			func(m mount.Mount) bool { return m.Source == p.Source }) {
			return true
		}
	}
	for _, b := range p.binds {
		m := a.swarm.deployedMount(a.Service(b.Service), b.Target)
		if m.Type == mount.TypeBind && a.Machine.Remote && p.ends(m.Source) {
			if a.swarm.holder(p.Source, true) == nil {
				p.former = &m
			}
			return true
		}
	}
	return false
}

// isBelowBound reports whether a place is inside of one that stays a path of the nodes.
func (a *adapter) isBelowBound(p *place) bool {
	for _, o := range a.places {
		if name, ok := below(o.Path, p.Path); ok && o.kind == compose.MountNode && o.As == "" && o.InProject() {
			if o.former != nil {
				p.former = &mount.Mount{Source: path.Join(o.former.Source, name), BindOptions: o.former.BindOptions}
			}
			return true
		}
	}
	return false
}

// givenUp returns a path of the nodes that the stack has used, that the files no longer have, and that ends like a
// place.
func (a *adapter) givenUp(p *place) string {
	var used []string
	for _, s := range a.swarm.Deployed {
		for _, m := range state.Binds(s.TaskTemplate.ContainerSpec) {
			used = append(used, m.Source)
		}
	}
	for _, n := range a.swarm.Nodes {
		for _, d := range n.Directories {
			if strings.HasPrefix(d.Service, a.Name+"_") {
				used = append(used, d.Path)
			}
		}
	}
	slices.Sort(used)
	for _, source := range used {
		if p.Path != "." && p.ends(source) &&
			!slices.ContainsFunc(a.Binds, func(b compose.Bind) bool { return path.Clean(b.Source) == source }) {
			return source
		}
	}
	return ""
}

// wasSent reports whether a deployed service has the files of a path.
func (a *adapter) wasSent(p string) bool { return a.hasArchive(a.secretName(p)) }

// hasArchive reports whether a deployed service mounts a version of a secret with files.
func (a *adapter) hasArchive(secret string) bool {
	for _, s := range a.swarm.Deployed {
		for _, r := range command.ValueOf(s.TaskTemplate.ContainerSpec).Secrets {
			if state.IsArchive(r) && strings.HasPrefix(r.SecretName, secret) {
				return true
			}
		}
	}
	return false
}

// existingRoot returns the nearest path at or above one whose volume exists, or "".
func (a *adapter) existingRoot(p string) string {
	for own := p; own != ""; own = own[:max(0, strings.LastIndexByte(own, '/'))] {
		stands, exists := a.volumes[a.volumeName(own)]
		if stands == own || exists && stands == "" && (own == p || a.isMounted(own)) {
			return own
		}
	}
	return ""
}

func (a *adapter) isMounted(p string) bool {
	return slices.ContainsFunc(a.places, func(o *place) bool { return o.Path == p })
}

// byContent returns the kind of a path that the swarm knows nothing of. The paths below it are decided.
func (a *adapter) byContent(p *place) (kind string) {
	var separate []string
	writes := p.writes
	for _, o := range a.places {
		if o.isBelow(p.Path) && (o.kind == compose.MountVolume || p.writes && isFile(o.Source)) {
			separate, writes = append(separate, o.Source), true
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

// checkVolume refuses a volume that is another one's, and a new one where a node has files.
func (a *adapter) checkVolume(p *place) error {
	if name := a.volumeName(p.root); slices.Contains(a.VolumeNames, name) {
		return fmt.Errorf("its files are in volume %s, which is also a top-level volume: mount that volume instead, "+
			"or rename the top-level volume", name)
	} else if _, exists := a.volumes[name]; exists {
		return nil
	}
	if isFile(p.Source) {
		return errors.New("it is a file, and a volume is a directory: mount the directory that it is in")
	}
	if a.wasSent(p.Path) && isDir(p.Source) && hasFiles(p.Source, nil) {
		return fmt.Errorf("the services have its files now, and the volume would be empty: first run `tar -C %s -c . "+
			"| meshswarm volume import %s`, or for an empty one `meshswarm volume create %[2]s`", p.Path,
			a.volumeName(p.root))
	}
	sources := []string{p.Source}
	for _, b := range p.binds {
		if m := a.swarm.deployedMount(a.Service(b.Service), b.Target); m.Type == mount.TypeBind {
			sources = append(sources, m.Source)
			if n := a.silentNode(b); n != nil {
				return fmt.Errorf("node %s does not answer, and may have files at %s: deploy when it is back or "+
					"removed", n.name(), m.Source)
			}
		}
	}
	for _, source := range sources {
		if n := a.swarm.holder(source, true); n != nil {
			return fmt.Errorf("node %s has files at %s, and the volume would be empty: stop what writes there, and "+
				"run `tar -C %[2]s -c . | meshswarm volume import %s` on that node; for an empty volume, run "+
				"`meshswarm volume create %[3]s`", n.name(), source, a.volumeName(p.root))
		}
	}
	return nil
}

var notInNames = regexp.MustCompile(`[^a-zA-Z0-9_]+`)

// slug returns a path as a part of a name: data-pg for ./data/pg.
func slug(p string) string {
	p = strings.NewReplacer("..", "up", "~", "home").Replace(p)
	return cmp.Or(strings.Trim(notInNames.ReplaceAllString(p, "-"), "-"), "project")
}

func hash(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text)))[:8] }

// volumeName returns the name of a path's volume. It gets a suffix if something else has or wants the plain name.
func (a *adapter) volumeName(p string) string {
	name := a.Name + "_" + slug(p)
	longer := name + "-" + hash(p)
	_, exists := a.volumes[longer]
	stands := a.volumes[name]
	if exists || stands != p && (stands != "" || slices.Contains(a.VolumeNames, name) ||
		slices.ContainsFunc(a.places, func(o *place) bool { return o.Path < p && slug(o.Path) == slug(p) })) {
		return longer
	}
	return name
}

// secretName returns the name of the secret with a path's files. It is short enough for the suffix of its versions.
func (a *adapter) secretName(p string) string {
	return fmt.Sprintf("%.44s-%s", a.Name+"_"+slug(p), hash(a.Name+" "+p))
}

// emptySecretName returns the name of the secret that stands in for a missing path. It differs from secretName, so that
// later deploys do not take it for files that their checkout lacks.
func (a *adapter) emptySecretName(p string) string {
	return fmt.Sprintf("%.44s-%s", a.Name+"_"+slug(p), hash(a.Name+" "+p+"\x00"))
}
