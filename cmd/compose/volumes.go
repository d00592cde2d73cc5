package compose

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/tree"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/go-units"
)

// clusterSpec is Docker's key for a volume of a CSI plugin: the ClusterVolumeSpec of the Engine API, with keys in the
// style of Compose files.
const clusterSpec = "x-cluster-spec"

// clusterSpecKeys are the keys that it may have.
var clusterSpecKeys = []tree.Path{
	"availability", "group",
	"access_mode.scope", "access_mode.sharing", "access_mode.block_volume", "access_mode.mount_volume.fs_type",
	"access_mode.mount_volume.mount_flags",
	"accessibility_requirements.requisite.[].segments", "accessibility_requirements.preferred.[].segments",
	"capacity_range.required_bytes", "capacity_range.limit_bytes",
	"secrets.[].key", "secrets.[].secret",
}

// groupPrefix is the prefix of a mount's source that means any volume of a group.
const groupPrefix = "group:"

// useClusterVolumes sets the type of mounts of cluster volumes. The short form (data:/data) gives them the type of
// ordinary volumes.
func useClusterVolumes(model map[string]any) {
	volumes, _ := model["volumes"].(map[string]any)
	for _, service := range submaps(model["services"]) {
		for _, m := range maplist(service["volumes"]) {
			source, _ := m["source"].(string)
			v, _ := volumes[source].(map[string]any)
			if _, ours := v[clusterSpec]; !ours || m["type"] != types.VolumeTypeVolume {
				continue
			}
			m["type"] = types.VolumeTypeCluster
			if options, _ := m["volume"].(map[string]any); len(options) == 0 {
				delete(m, "volume")
			}
		}
	}
}

// volumeName is the name in the swarm of a volume in the files.
func (l *load) volumeName(key string) string {
	v := l.project.Volumes[key]
	if bool(v.External) {
		return cmp.Or(v.Name, key)
	}
	return cmp.Or(v.Name, l.stack.scope(key))
}

// clusterMount mounts a cluster volume, or any volume of a group.
func (l *load) clusterMount(out mount.Mount) (mount.Mount, error) {
	out.ClusterOptions = &mount.ClusterOptions{}
	if strings.TrimPrefix(out.Source, groupPrefix) == "" {
		return out, errors.New("a cluster mount needs a source: a volume, or group:NAME")
	}
	if strings.HasPrefix(out.Source, groupPrefix) {
		return out, nil
	}
	if _, there := l.project.Volumes[out.Source]; !there {
		return out, fmt.Errorf("volume %s is not defined: add it to the top-level volumes", out.Source)
	}
	out.Source = l.volumeName(out.Source)
	return out, nil
}

// clusterVolumes adds the cluster volumes that services mount, and all that the files define. A defined volume is added
// even if no service names it, because a service may use it through its group.
func (l *load) clusterVolumes() {
	mounted := map[string]bool{}
	for _, s := range l.project.Services {
		for _, m := range s.Volumes {
			mounted[m.Source] = mounted[m.Source] || m.Type == types.VolumeTypeCluster
		}
	}
	for _, key := range slices.Sorted(maps.Keys(l.project.Volumes)) {
		v := l.project.Volumes[key]
		spec, made := v.Extensions[clusterSpec]
		if !made && !mounted[key] {
			continue
		}
		out := Volume{Key: key, External: !made, Options: volume.CreateOptions{Name: l.volumeName(key)}}
		own := v.Driver != "" || len(v.DriverOpts) > 0 || len(v.Labels) > 0
		var err error
		switch {
		case bool(v.External) && (made || own):
			err = errors.New("it is external, so the swarm has its settings: write only its name")
		case !made && own:
			err = fmt.Errorf("a service mounts it as a cluster volume: write %s, which says what kind of volume to "+
				"create", clusterSpec)
		case made && (v.Driver == "" || v.Driver == "local"):
			err = errors.New("a cluster volume needs a CSI plugin: write driver: NAME")
		case made:
			out.Options.Driver, out.Options.DriverOpts = v.Driver, v.DriverOpts
			out.Options.Labels = l.stack.labels(v.Labels)
			out.Options.ClusterVolumeSpec, err = l.clusterSpec(spec)
		}
		if err != nil {
			l.errorAbout([]string{"volumes", key}, "%w", err)
		}
		l.stack.Volumes = append(l.stack.Volumes, out)
	}
}

// clusterSpec converts an x-cluster-spec, with the defaults of `docker volume create`. Only the choice between a
// directory and a device has no default.
func (l *load) clusterSpec(raw any) (*volume.ClusterVolumeSpec, error) {
	plain, err := apiWords(clusterSpec, raw)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(plain)
	if err != nil {
		return nil, err
	}
	out := &volume.ClusterVolumeSpec{}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(out); err != nil {
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return nil, fmt.Errorf("%s: a %s is not allowed there", fileWords(raw, wrong.Field), wrong.Value)
		}
		return nil, err
	}
	m := out.AccessMode
	if m == nil || (m.MountVolume == nil) == (m.BlockVolume == nil) {
		return nil, fmt.Errorf("%s.access_mode needs either mount_volume: {} (tasks get a directory) or "+
			"block_volume: {} (a device)", clusterSpec)
	}
	m.Scope = cmp.Or(m.Scope, volume.ScopeSingleNode)
	m.Sharing = cmp.Or(m.Sharing, volume.SharingNone)
	for _, w := range []struct {
		key, is string
		may     []string
	}{
		{"access_mode.scope", string(m.Scope), []string{"single", "multi"}},
		{"access_mode.sharing", string(m.Sharing), []string{"none", "readonly", "onewriter", "all"}},
		{"availability", cmp.Or(string(out.Availability), "active"), []string{"active", "pause", "drain"}},
	} {
		if !slices.Contains(w.may, w.is) {
			return nil, fmt.Errorf("%s.%s %q: write one of %s", clusterSpec, w.key, w.is, strings.Join(w.may, ", "))
		}
	}
	for i, s := range out.Secrets {
		o, there := l.project.Secrets[s.Secret]
		// A volume outlives its stack, and its secrets cannot be changed.
		if !there || !bool(o.External) {
			return nil, fmt.Errorf("secret %s: the volume needs it for longer than the stack exists: create it with "+
				"`meshswarm secret create`, and write it under secrets, at the top level, with "+
				"external: true", s.Secret)
		}
		out.Secrets[i].Secret = l.objectName(s.Secret, types.FileObjectConfig(o))
	}
	return out, nil
}

// apiWords converts a value of an x-cluster-spec for the Engine API: the same keys without "_", sizes in bytes.
func apiWords(key string, v any) (any, error) {
	switch key {
	case "required_bytes", "limit_bytes":
		size, err := units.RAMInBytes(fmt.Sprint(v))
		if err != nil {
			return nil, fmt.Errorf("%s.capacity_range.%s: %w", clusterSpec, key, err)
		}
		return size, nil
	case "segments":
		return segments(v)
	case "mount_volume", "block_volume", clusterSpec:
		if v == nil {
			return map[string]any{}, nil // a key without a value
		}
	}
	switch v := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, one := range v {
			if strings.HasPrefix(k, "x-") {
				continue
			}
			plain, err := apiWords(k, one)
			if err != nil {
				return nil, err
			}
			out[strings.ReplaceAll(k, "_", "")] = plain
		}
		return out, nil
	case []any:
		out := make([]any, len(v))
		for i, one := range v {
			plain, err := apiWords("", one)
			if err != nil {
				return nil, err
			}
			out[i] = plain
		}
		return out, nil
	}
	return v, nil
}

// segments are a mapping, or a list of KEY=VALUE.
func segments(v any) (map[string]string, error) {
	out := map[string]string{}
	switch v := v.(type) {
	case map[string]any:
		for k, one := range v {
			out[k] = fmt.Sprint(one)
		}
	case []any:
		for _, one := range v {
			k, value, ok := strings.Cut(fmt.Sprint(one), "=")
			if !ok || k == "" {
				return nil, fmt.Errorf("%s: segment %q: write SEGMENT=VALUE", clusterSpec, fmt.Sprint(one))
			}
			out[k] = value
		}
	default:
		return nil, fmt.Errorf("%s: segments %q: write SEGMENT: VALUE", clusterSpec, fmt.Sprint(v))
	}
	return out, nil
}

// fileWords returns a path in the result of apiWords as the file spells it.
func fileWords(raw any, path string) string {
	words := clusterSpec
	for part := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '.' }) {
		keys, _ := raw.(map[string]any)
		for key := range keys {
			if strings.ReplaceAll(key, "_", "") == part {
				part = key
				break
			}
		}
		words, raw = words+"."+part, valueAt(raw, part)
	}
	return words
}
