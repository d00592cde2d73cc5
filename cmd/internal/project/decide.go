package project

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// place is a path that services bind-mount, with the decision about it. All its mounts are converted in the same way.
type place struct {
	compose.Bind                // the first
	binds        []compose.Bind // all
	writes       bool
	// kind is a value of x-mount, or "" while it is undecided. known is set if the path is already deployed that way.
	kind  string
	known bool
	// chosen is set if the user has given up the path's volume without x-mount: in an earlier deploy, or by :ro.
	chosen bool
	// missing is set if neither this machine nor a node has the path, so that an empty directory is sent.
	missing bool
	// root is the path that the volume stands for: this one, or one above it.
	root string
	// former replaces the source and options of a path of the node: it was deployed from another checkout.
	former *mount.Mount
	// withheld is set if its plain volume does not receive some files because git does not track them.
	withheld *origins
	// err is why it cannot be deployed.
	err error
}

// below returns p relative to dir, and whether p is inside dir.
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
	for _, b := range slices.Concat(a.Binds, a.keepNested()) {
		if b.As == compose.MountOmit {
			a.leftOut = append(a.leftOut, b)
			continue
		}
		if a.lacksCode(b) && !a.adopts(b.Path, "is mounted, and keeps what tasks write") {
			a.refuseCode(b)
			continue
		}
		i := slices.IndexFunc(a.places, func(p *place) bool { return p.Path == b.Path })
		if i < 0 {
			i = len(a.places)
			a.places = append(a.places, &place{Bind: b})
		}
		p := a.places[i]
		if b.As != "" && p.As != "" && b.As != p.As {
			p.err = fmt.Errorf("it has `x-mount: %s`, and %s in service %s: keep one of them", p.As, b.As, b.Service)
		}
		p.binds = append(p.binds, b)
		p.writes = p.writes || !b.ReadOnly
		p.As = cmp.Or(p.As, b.As)
	}
	slices.SortStableFunc(a.places, func(x, y *place) int { return cmp.Compare(x.Path+"/", y.Path+"/") })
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
			p.kind = a.byRules(p)
		}
	}
	for _, p := range a.places {
		above := a.volumeAbove(p)
		isOpen := p.As == "" && !p.known && p.err == nil
		isShared := p.kind != compose.MountNode && p.kind != compose.MountCopy && !namesFile(p)
		if above != nil && isOpen && isShared {
			p.kind = compose.MountVolume
		}
		if p.isVolume() {
			a.chooseRoot(p, above)
			p.err = cmp.Or(p.err, a.checkVolume(p))
		}
	}
}

// chooseRoot chooses the path whose volume holds a place. An existing volume keeps its kind. A new volume that starts
// with files is never part of another, so that an edit there restarts only the services that see it. Nor is any new
// volume while some engine cannot mount a part of one.
func (a *adapter) chooseRoot(p, above *place) {
	root := a.existingRoot(p.Path)
	switch {
	case root != "" && a.seeded[a.volumeName(root)] != "":
		p.root, p.kind = root, compose.MountCopy
	case p.kind == compose.MountVolume && a.swarm.lacksSubpaths():
		p.root = cmp.Or(root, p.Path)
	case p.kind == compose.MountVolume:
		p.root = cmp.Or(root, pointer.Value(above).root, p.Path)
	case root != "" && !isFile(p.Source):
		p.root = root
		p.err = fmt.Errorf("it is missing here, or is a part of volume %s, which did not start with the checkout's "+
			"files: remove x-mount", a.volumeName(root))
	default:
		p.root = p.Path
	}
}

func (p *place) isVolume() bool { return p.kind == compose.MountVolume || p.kind == compose.MountCopy }

// likely returns the value of x-mount that is most likely meant.
func (a *adapter) likely(p *place) string {
	hasFiles := isFile(p.Source) || isDirWithFiles(p.Source)
	if hasFiles && p.writes {
		return compose.MountCopy
	}
	if hasFiles || namesFile(p) {
		return compose.MountSend
	}
	return compose.MountVolume
}

// namesFile reports whether a place is a file, or is missing and should be one.
func namesFile(p *place) bool {
	if isFile(p.Source) {
		return true
	}
	return !isDir(p.Source) && looksLikeFile(p.Path, p.Target)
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

// volumeAbove returns the outermost place above p whose plain, unseeded volume could also hold p, or nil.
func (a *adapter) volumeAbove(p *place) (above *place) {
	for _, o := range a.places {
		if !p.isBelow(o.Path) {
			continue
		}
		if o.kind == compose.MountCopy {
			above = nil // its own volume covers those above it
		} else if o.kind == compose.MountVolume && above == nil {
			above = o
		}
	}
	return above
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
	switch {
	case p.As != "":
		p.known = a.swarm.Paths[p.Path].Kind == p.As
		if p.As == compose.MountNode && a.isOwn(p) {
			a.keepSource(p)
		}
		return p.As, nil
	case !a.isOwn(p):
		return compose.MountNode, nil
	}

	if kind := a.byRecord(p); kind != "" {
		return kind, nil
	}
	if kind, err := a.byInference(p); kind != "" || err != nil {
		return kind, err
	}

	switch {
	case a.wasSent(p.Path):
		return "", nil // it has lost its :ro
	case !a.Machine.Remote, a.isOnNode(p), a.isBelowBound(p):
		return compose.MountNode, nil
	}
	if source := a.givenUp(p); source != "" {
		return "", fmt.Errorf("the stack has files in %s on a node, which may be this path of another checkout: "+
			"write that path, or else %s", source, line(p.Bind, a.likely(p)))
	}
	return "", a.checkSilent(p)
}

// checkSilent refuses a new path at which a node that does not answer may have data.
func (a *adapter) checkSilent(p *place) error {
	n := a.silentNode(p.binds...)
	switch {
	case n == nil, cmp.Or(a.Machine.System, "linux") != "linux":
		return nil
	case a.swarm.ForDeployer, a.checkoutWins(p): // a deployer could not mount the node's path
		return nil
	case isMissing(p.Source) && (namesFile(p) || !a.isWritten(p)):
		return nil // an empty directory stands in for it, but only until a machine has it
	}
	return fmt.Errorf("node %s does not answer, and may have that path: deploy when it is back or removed, or "+
		"write %s", n.name(), line(p.Bind, a.likely(p)))
}

// wasSent reports whether a deployed service has the files of a path.
func (a *adapter) wasSent(p string) bool { return a.hasArchive(a.secretName(p)) }

// wasSentPlain reports whether a deployed service has the files of a path in a plain archive.
func (a *adapter) wasSentPlain(p string) bool {
	r := a.deployedArchive(a.secretName(p))
	return r != nil && r.File.UID == plainOwner
}

func (a *adapter) hasArchive(secret string) bool { return a.deployedArchive(secret) != nil }

// deployedArchive returns a deployed service's reference to a version of a secret with files, or nil.
func (a *adapter) deployedArchive(secret string) *swarm.SecretReference {
	for _, name := range slices.Sorted(maps.Keys(a.swarm.Deployed)) {
		for _, r := range pointer.Value(a.swarm.Deployed[name].TaskTemplate.ContainerSpec).Secrets {
			hasFiles := state.IsArchive(r) || state.IsSeed(r)
			if hasFiles && strings.HasPrefix(r.SecretName, secret) {
				return r
			}
		}
	}
	return nil
}

// existingRoot returns the nearest path at or above p whose volume exists, or "".
func (a *adapter) existingRoot(p string) string {
	for own := p; own != ""; own = own[:max(0, strings.LastIndexByte(own, '/'))] {
		stands, exists := a.volumes[a.volumeName(own)]
		if stands == own {
			return own
		}
		isUnlabelled := exists && stands == ""
		if isUnlabelled && (own == p || a.isMounted(own)) {
			return own
		}
	}
	return ""
}

func (a *adapter) isMounted(p string) bool {
	return slices.ContainsFunc(a.places, func(o *place) bool { return o.Path == p })
}

// checkVolume refuses a place's volume if a top-level volume has its name, or if it is new and would start without the
// files that services now have at the path.
func (a *adapter) checkVolume(p *place) error {
	if name := a.volumeName(p.root); slices.Contains(a.VolumeNames, name) {
		return fmt.Errorf("its files are in volume %s, which is also a top-level volume: mount that volume instead, "+
			"or rename the top-level volume", name)
	} else if _, exists := a.volumes[name]; exists {
		return nil
	}
	if p.kind == compose.MountCopy {
		return a.checkSeeded(p)
	}
	if isFile(p.Source) {
		return errors.New("it is a file, and a volume is a directory: mount the directory that it is in")
	}
	if a.wasSent(p.Path) && isDirWithFiles(p.Source) {
		return fmt.Errorf("the services have its files now, and the volume would be empty: first run `tar -C %s -c . "+
			"| meshswarm volume import %s`, or for an empty one `meshswarm volume create %[2]s`%s", p.Path,
			a.volumeName(p.root), a.adminOnly())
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
		if n := a.swarm.nodeWithFiles(source); n != nil {
			return fmt.Errorf("node %s has files at %s, and the volume would be empty: stop what writes there, and "+
				"run `tar -C %[2]s -c . | meshswarm volume import %s` on that node; for an empty volume, run "+
				"`meshswarm volume create %[3]s`%s", n.name(), source, a.volumeName(p.root), a.adminOnly())
		}
	}
	return nil
}
