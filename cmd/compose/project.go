package compose

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// mountKey, in the long form of a bind mount, says what becomes of its source.
const mountKey = "x-mount"

// The values of x-mount.
const (
	MountSend   = "send"   // the files are sent to the swarm
	MountVolume = "volume" // a volume takes the place of the directory
	MountNode   = "node"   // the path is the node's
	MountCopy   = "copy"   // a volume that starts with the files takes their place
	MountOmit   = "omit"   // the service does not get this mount
)

var mountModes = []string{MountSend, MountCopy, MountVolume, MountNode, MountOmit}

// Project is a stack before its specs are validated, with what Source.Adapt needs to know of its files.
type Project struct {
	*Stack
	Machine Machine
	// Dir is the directory that relative paths start from. NamedByDir is set if the stack is named after it.
	Dir        string
	NamedByDir bool
	Binds      []Bind
	// VolumeNames are those of the volumes that the files declare.
	VolumeNames []string
	// SecretFiles are the paths of the project's env files, and of the files of its secrets.
	SecretFiles []string

	sources *sourceFiles
}

// Bind is a bind mount of a service.
type Bind struct {
	Service        string // its key
	Source, Target string // as in the spec
	ReadOnly       bool
	// Path names the source in the same way on every machine: ./data or ../shared in the project, else ~/data or /data.
	Path string
	// AtHome is set if the files name the source by the home directory, as in ~/.app.
	AtHome bool
	// As is the value of x-mount, or "".
	As string
	// At is its file and line, with ": ".
	At string
}

// InProject reports whether the source belongs to the project.
func (b Bind) InProject() bool { return strings.HasPrefix(b.Path, ".") }

// At returns the file and line, with ": ", of the first of the keys (a.b.c) that a service has, or else of the service.
func (p *Project) At(service string, keys ...string) string {
	for _, key := range keys {
		full := append([]string{"services", service}, strings.Split(key, ".")...)
		if at := p.sources.position(full...); at != p.sources.position(full[:len(full)-1]...) {
			return at
		}
	}
	return p.sources.position("services", service)
}

// addBind notes a bind mount for Source.Adapt, and checks the x-mount of any mount.
func (l *load) addBind(service string, v types.ServiceVolumeConfig, m mount.Mount) error {
	value, given := v.Extensions[mountKey]
	as, _ := value.(string)
	switch {
	case given && m.Type != mount.TypeBind:
		return fmt.Errorf("%s is for mounts of type bind", mountKey)
	case given && !slices.Contains(mountModes, as):
		return fmt.Errorf("%s: %v: write send, copy, volume, node or omit", mountKey, value)
	case (as == MountSend || as == MountCopy) && l.Sealed:
		return errSealed
	case strings.Contains(m.Source+m.Target, "{{") && given && as != MountNode:
		return fmt.Errorf("%s: %s needs paths without templates", mountKey, as)
	case m.Type != mount.TypeBind, strings.Contains(m.Source+m.Target, "{{"):
		return nil
	}
	at, written := l.sources.mountAt(service, v.Target)
	b := Bind{Service: service, Source: m.Source, Target: m.Target, ReadOnly: m.ReadOnly,
		Path: l.pathOf(m.Source, written), As: as, At: at}
	b.AtHome = !l.Sealed && strings.HasPrefix(b.Path, "~/") && homePrefix.MatchString(written)
	if (as == MountVolume || as == MountCopy) && strings.HasPrefix(written, "/") {
		b.Path = path.Clean(m.Source) // the volume's name must not depend on where the project and the user are
	}
	l.binds = append(l.binds, b)
	return nil
}

var homePrefix = lazyregexp.New(`^(~|\$HOME|\$\{HOME\})/`)

// pathOf returns Bind.Path for a source. written is the source as the files have it.
func (l *load) pathOf(source, written string) string {
	below := func(dir, file string) (string, bool) {
		rel, err := filepath.Rel(dir, file)
		return filepath.ToSlash(rel), dir != "" && err == nil && filepath.IsLocal(rel)
	}
	own := slices.ContainsFunc(append([]string{l.dir}, l.sources.ownDirs(l.dir)...), func(dir string) bool {
		_, has := below(dir, source)
		// A project in the home or root directory owns only the paths that its files write as relative ones.
		_, containsHome := below(dir, l.Machine.Home)
		isWide := containsHome || dir == filepath.Dir(dir)
		return has && (!isWide || strings.HasPrefix(written, "."))
	})
	rel, inside := below(l.dir, source)
	private, atHome := below(l.Machine.Home, source)
	own = own && !l.Sealed && rel != ""
	isDotFileAtHome := atHome && strings.HasPrefix(private, ".")
	switch {
	case own && inside && rel != ".":
		return "./" + rel
	case own && (inside || !isDotFileAtHome): // ../.ssh is not the project's
		return rel
	case atHome:
		return strings.TrimSuffix("~/"+private, "/.")
	}
	return filepath.ToSlash(filepath.Clean(source))
}

// adapt calls Source.Adapt, and then checks the mounts that are left.
func (l *load) adapt() {
	if l.Adapt != nil {
		p := &Project{Stack: l.stack, Machine: l.Machine, Dir: l.dir, NamedByDir: l.namedByDir, Binds: l.binds,
			SecretFiles: slices.Concat(l.EnvFiles, l.serviceEnvFiles), sources: l.sources}
		for _, secret := range l.project.Secrets {
			if secret.File != "" {
				p.SecretFiles = append(p.SecretFiles, secret.File)
			}
		}
		for key := range l.project.Volumes {
			p.VolumeNames = append(p.VolumeNames, l.volumeName(key))
		}
		l.Adapt(p)
	}
	for _, s := range l.stack.Services {
		at := []string{"services", s.Key, "volumes"}
		for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
			if slices.ContainsFunc(l.binds, func(b Bind) bool { return b.Source == m.Source && b.As == MountNode }) {
				continue
			}
			if note, err := l.Machine.CheckMount(m, l.sources.ownDirs(l.dir)...); err != nil {
				l.errorAbout(at, "volume %s: %w", m.Target, err)
			} else if note != "" && (l.Adapt == nil || m.Type != mount.TypeBind) {
				l.noteUnmet(at, "%s", note)
			}
		}
	}
}
