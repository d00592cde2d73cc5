package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"reflect"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/format"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/go-units"
	"go.yaml.in/yaml/v4"
)

func (l *load) mount(v types.ServiceVolumeConfig) (mount.Mount, error) {
	out := mount.Mount{
		Type:        mount.Type(v.Type),
		Source:      v.Source,
		Target:      v.Target,
		ReadOnly:    v.ReadOnly,
		Consistency: mount.Consistency(v.Consistency),
	}
	// data:/data:z: engines set these labels themselves
	if b := v.Bind; b != nil && b.SELinux != "" && v.Type != types.VolumeTypeBind {
		other := *b
		other.SELinux = ""
		if reflect.ValueOf(other).IsZero() {
			v.Bind = nil
		}
	}
	if b := v.Bind; b != nil && b.Propagation != "" && v.Type == types.VolumeTypeVolume {
		return out, fmt.Errorf("%s is for bind mounts, not for volumes: leave it out", b.Propagation)
	}
	if !path.IsAbs(v.Target) && !strings.Contains(v.Target, "{{") {
		hint := "write NAME:/PATH"
		switch name, _, drive := strings.Cut(v.Target, ":/"); {
		case drive && len(name) == 1:
			hint = fmt.Sprintf("%s:/ is a Windows drive: give the volume a longer name", name)
		case v.Source == "" && v.Type == types.VolumeTypeVolume:
			hint = fmt.Sprintf("write %s:/PATH, or /PATH alone", v.Target)
		}
		return out, fmt.Errorf("the path in the container is not absolute: %s", hint)
	}
	for kind, given := range map[string]bool{"bind": v.Bind != nil, "volume": v.Volume != nil, "tmpfs": v.Tmpfs != nil,
		"image": v.Image != nil} {
		if given && v.Type != kind {
			return out, fmt.Errorf("%s options are incompatible with type %s", kind, v.Type)
		}
	}
	switch v.Type {
	case types.VolumeTypeVolume:
		return l.volumeMount(out, v)
	case types.VolumeTypeBind:
		if v.Source == "" {
			return out, errors.New("a bind mount needs a source")
		}
		return out, bindOptions(&out, v.Bind)
	case types.VolumeTypeTmpfs:
		if v.Source != "" {
			return out, errors.New("a tmpfs has no source")
		}
		if v.Tmpfs != nil {
			out.TmpfsOptions = &mount.TmpfsOptions{SizeBytes: int64(v.Tmpfs.Size), Mode: os.FileMode(v.Tmpfs.Mode)}
		}
		return out, nil
	case types.VolumeTypeImage:
		return out, errors.New("mounts of type image are not supported in a swarm: use an image that has the " +
			"files, or a volume")
	case types.VolumeTypeCluster:
		return l.clusterMount(out)
	case types.VolumeTypeNamedPipe:
		return out, fmt.Errorf("mounts of type %s are not supported", v.Type)
	}
	return out, fmt.Errorf("unknown type %q: write volume, cluster, bind or tmpfs", v.Type)
}

// volumeMount mounts a volume of the stack, which each node creates when its first task needs it. Without a source it
// is an anonymous volume.
func (l *load) volumeMount(out mount.Mount, v types.ServiceVolumeConfig) (mount.Mount, error) {
	if v.Source == "" {
		return out, nil
	}
	volume, there := l.project.Volumes[v.Source]
	if !there {
		return out, fmt.Errorf("volume %s is not defined: add it to the top-level volumes", v.Source)
	}
	out.VolumeOptions = &mount.VolumeOptions{}
	if v.Volume != nil {
		out.VolumeOptions.NoCopy, out.VolumeOptions.Subpath = v.Volume.NoCopy, v.Volume.Subpath
	}
	out.Source = l.volumeName(v.Source)
	if bool(volume.External) {
		if volume.Driver != "" || len(volume.DriverOpts) > 0 || len(volume.Labels) > 0 {
			return out, fmt.Errorf("volume %s is external: its driver, options and labels cannot be set here", v.Source)
		}
		return out, nil
	}
	labels := map[string]string{}
	maps.Copy(labels, volume.Labels)
	if v.Volume != nil {
		maps.Copy(labels, v.Volume.Labels)
	}
	out.VolumeOptions.Labels = l.stack.labels(labels)
	if volume.Driver != "" || volume.DriverOpts != nil {
		out.VolumeOptions.DriverConfig = &mount.Driver{Name: volume.Driver, Options: volume.DriverOpts}
	}
	return out, nil
}

func bindOptions(m *mount.Mount, b *types.ServiceVolumeBind) error {
	if b == nil {
		return nil
	}
	o := mount.BindOptions{Propagation: mount.Propagation(b.Propagation), CreateMountpoint: bool(b.CreateHostPath)}
	switch b.Recursive {
	case "", "enabled":
	case "disabled":
		o.NonRecursive = true
	case "writable":
		o.ReadOnlyNonRecursive = true
	case "readonly":
		o.ReadOnlyForceRecursive = true
	default:
		return fmt.Errorf("bind.recursive %q: write enabled, disabled, writable or readonly", b.Recursive)
	}
	if o != (mount.BindOptions{}) {
		m.BindOptions = &o
	}
	return nil
}

// tmpfs parses the short syntax: PATH[:size=64m,mode=1777,exec,uid=1000].
func tmpfs(text string) (mount.Mount, error) {
	path, options, _ := strings.Cut(text, ":")
	out := mount.Mount{Type: mount.TypeTmpfs, Target: path}
	own := mount.TmpfsOptions{}
	for option := range strings.SplitSeq(options, ",") {
		name, value, valued := strings.Cut(strings.TrimSpace(option), "=")
		switch {
		case name == "size" && !strings.HasSuffix(value, "%"):
			size, err := units.RAMInBytes(value)
			if err != nil {
				return out, err
			}
			own.SizeBytes = size
		case name == "mode":
			mode, err := strconv.ParseUint(value, 8, 32)
			if err != nil {
				return out, fmt.Errorf("mode %q is not an octal number", value)
			}
			own.Mode = os.FileMode(mode)
		case name == "ro":
			out.ReadOnly = true
		case name == "", name == "rw", name == "noexec", name == "nosuid", name == "nodev": // the engine's defaults
		case valued:
			own.Options = append(own.Options, []string{name, value})
		default:
			own.Options = append(own.Options, []string{name})
		}
	}
	if own.SizeBytes != 0 || own.Mode != 0 || own.Options != nil {
		out.TmpfsOptions = &own
	}
	return out, nil
}

// checkTargets finds items of one list with the same path in the container. compose-go silently keeps the last of them,
// which is right if it comes from a later file that replaces an earlier one.
func checkTargets(f *sourceFile, doc *yaml.Node) (wrong []error) {
	services := workloads(doc)
	if services == nil || services.Kind != yaml.MappingNode {
		return nil
	}
	for i := 0; i+1 < len(services.Content); i += 2 {
		for _, section := range []string{"volumes", "secrets", "configs"} {
			list := child(services.Content[i+1], section)
			if list == nil || list.Kind != yaml.SequenceNode {
				continue
			}
			taken := map[string]*yaml.Node{}
			for _, n := range list.Content {
				target, err := targetOf(section, resolved(n))
				first := taken[target]
				if err == nil && first != nil && !sameNode(first, n) {
					err = fmt.Errorf("two %s at %s, the other one in line %d: a path in the container can "+
						"have only one",
						section, target, first.Line)
				}
				if err != nil {
					name := services.Content[i].Value
					wrong = append(wrong, f.errorf(n.Line, "%s %s: %w", kindOf(name, f), name, err))
				}
				if target != "" {
					taken[target] = n
				}
			}
		}
	}
	return wrong
}

// targetOf is the path in the container of an item of a service's list; "" if only compose-go or a variable determines
// it.
func targetOf(section string, n *yaml.Node) (string, error) {
	text := scalar(n)
	target, source := scalar(child(n, "target")), scalar(child(n, "source"))
	switch {
	case strings.Contains(text+target+source, "$"):
		return "", nil
	case section != "volumes":
		return cmp.Or(text, target, source), nil
	case text != "":
		v, err := format.ParseVolume(text)
		if err != nil {
			return "", nil // ParseVolume's error is reported elsewhere
		}
		return v.Target, nil
	case scalar(child(n, "type")) == types.VolumeTypeBind && source == "":
		return "", errors.New("a bind mount needs a source")
	}
	return target, nil
}

// sameNode reports whether two nodes have the same content.
func sameNode(a, b *yaml.Node) bool {
	x, err1 := yaml.Marshal(a)
	y, err2 := yaml.Marshal(b)
	return err1 == nil && err2 == nil && string(x) == string(y)
}
