package compose

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"
)

// Merged returns the files as one Compose file, with includes, extends, profiles and variables resolved (with Raw
// neither profiles nor variables). It makes the same stack as the files, also with `docker stack deploy`, as far as
// that supports the keys. A "$" that is text is written "$$". The notes are those on values.
func Merged(ctx context.Context, from Source) (text []byte, notes []string, err error) {
	l, err := readFiles(from)
	if two, ok := errors.AsType[*twoNamesError](err); ok {
		l.Stack = "" // the text has no name, so the command that deploys it chooses
		l.noteValue("%v", two)
	} else if err != nil {
		return nil, nil, err
	}
	l.Stack = cmp.Or(l.Stack, unnamed)
	if err := l.merge(ctx); err != nil {
		return nil, nil, err
	}
	services, _ := l.model["services"].(map[string]any)
	for name, s := range services {
		service, _ := s.(map[string]any)
		if !l.Raw {
			p, enabled := l.project.Services[name]
			if !enabled {
				delete(services, name)
				continue
			}
			resolveEnvironment(service, p.Environment)
			resolveLabels(service, p.Labels)
			delete(service, "profiles")
		}
		l.simplify(name, service)
	}
	for _, key := range []string{"secrets", "configs"} {
		for _, o := range submaps(l.model[key]) {
			delete(o, "x-#value")
			if o["environment"] != nil {
				delete(o, "content") // compose-go has copied the variable's value there
			}
		}
	}
	delete(l.model, "name")
	model := any(l.model)
	if !l.Raw {
		model = escaped(model)
	}
	var out bytes.Buffer
	if version := l.version(); version != "" {
		out.WriteString("version: " + strconv.Quote(version) + "\n")
	}
	body, err := dump(model)
	return append(out.Bytes(), body...), l.valueNotes(), err
}

// dump returns a value as YAML, in the layout of Docker's commands: no line is folded.
func dump(v any) ([]byte, error) {
	return yaml.Dump(v, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
}

// unnamed is a placeholder for the name of a stack that has none yet, until the text is written.
const unnamed = "the-name-of-the-stack"

// escaped escapes texts, so that reading them again replaces no variables in them.
func escaped(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for k, one := range v {
			v[k] = escaped(one)
		}
	case []any:
		for i, one := range v {
			v[i] = escaped(one)
		}
	case string:
		return strings.ReplaceAll(strings.ReplaceAll(v, "$", "$$"), unnamed, "${"+projectVariable+"}")
	}
	return v
}

// resolveEnvironment replaces the env files of a service by their variables.
func resolveEnvironment(service map[string]any, env types.MappingWithEquals) {
	delete(service, "env_file")
	if len(env) == 0 {
		return
	}
	all := map[string]any{}
	for k, v := range env {
		all[k] = nil
		if v != nil {
			all[k] = *v
		}
	}
	service["environment"] = all
}

// resolveLabels replaces the label files of a service by their labels.
func resolveLabels(service map[string]any, labels types.Labels) {
	if service["label_file"] == nil {
		return
	}
	delete(service, "label_file")
	all := map[string]any{}
	for k, v := range labels {
		all[k] = v
	}
	service["labels"] = all
}

// version is the version in an older file. Older docker commands need it.
func (l *load) version() string {
	for _, f := range l.config.ConfigFiles {
		for _, doc := range l.sources.file(f.Filename).docs {
			if v := scalar(child(root(doc), "version")); v != "" {
				return v
			}
		}
	}
	return ""
}

// simplify converts compose-go's long forms into what docker stack deploy accepts.
func (l *load) simplify(name string, service map[string]any) {
	if len(l.config.ConfigFiles) > 1 {
		keepLast(service, "ports", "published", "protocol")
		keepLast(service, "secrets", "source")
		keepLast(service, "configs", "source")
	}
	if build, ok := service["build"].(map[string]any); ok && build["context"] == nil {
		build["context"] = l.dir
	}
	if ports := maplist(service["ports"]); len(ports) > 0 {
		service["ports"] = singlePorts(ports)
	}
	if devices := maplist(service["devices"]); len(devices) > 0 {
		service["devices"] = shortDevices(devices)
	}
	if volumes := maplist(service["volumes"]); len(volumes) > 0 {
		service["volumes"] = l.plainVolumes(name, volumes)
	}
	if options, ok := service["security_opt"].([]any); ok {
		for i, o := range options {
			options[i] = l.profilePath(fmt.Sprint(o))
		}
	}
	if on, ok := service["depends_on"].(map[string]any); ok && onlyStarted(on) {
		service["depends_on"] = slices.Sorted(maps.Keys(on))
	}
}

// plainVolumes removes what compose-go adds to volumes, and restores what it removes.
func (l *load) plainVolumes(service string, list []map[string]any) []any {
	var out []any
	for _, v := range list {
		bind, _ := v["bind"].(map[string]any)
		if v["type"] != types.VolumeTypeBind {
			delete(bind, "selinux") // data:/data:z, which only the short form allows
		}
		if target, ok := v["target"].(string); ok {
			v["target"] = target + l.sources.trailingSlash(service, target)
		}
		makes := fmt.Sprint(bind["create_host_path"]) == "true"
		if makes {
			bind["create_host_path"] = true // the value had another type than bool
		}
		for _, key := range []string{"bind", "volume"} {
			if options, ok := v[key].(map[string]any); ok && len(options) == 0 {
				delete(v, key)
			}
		}
		out = append(out, l.shortVolume(v, makes))
	}
	return out
}

// shortVolume returns a volume in the short form if only that form means the same to all programs: for a bind mount
// whose directory is created (makes), and for a source with a variable, which may be a name or a path.
func (l *load) shortVolume(v map[string]any, makes bool) any {
	source, _ := v["source"].(string)
	bind, _ := v["bind"].(map[string]any)
	hasOptions := v["bind"] != nil || v["volume"] != nil
	isNameOrPath := l.Raw && strings.Contains(source, "$") && !hasOptions
	isPlainBind := makes && len(bind) <= 1 && !strings.Contains(source, ":")
	if !isNameOrPath && !isPlainBind {
		return v
	}
	if v["consistency"] != nil || v[mountKey] != nil {
		return v
	}
	text := fmt.Sprintf("%s:%v", source, v["target"])
	if v["read_only"] == true {
		text += ":ro"
	}
	return text
}

// profilePath makes the path of a seccomp profile absolute, like those of other files.
func (l *load) profilePath(option string) string {
	name, path, _ := strings.Cut(strings.Replace(option, ":", "=", 1), "=")
	if name != "seccomp" || !isRelativeProfile(path) || strings.HasPrefix(path, "$") {
		return option
	}
	return "seccomp=" + filepath.Join(l.dir, path)
}

// onlyStarted reports whether a list of names would say the same as this depends_on.
func onlyStarted(on map[string]any) bool {
	for _, d := range on {
		d, ok := d.(map[string]any)
		hasDefaults := d["condition"] == Started && d["required"] == true && d["restart"] != true
		if !ok || !hasDefaults {
			return false
		}
	}
	return true
}

// shortDevices returns devices in docker's form: SOURCE:TARGET:PERMISSIONS.
func shortDevices(list []map[string]any) []any {
	var out []any
	for _, d := range list {
		text := fmt.Sprintf("%v:%v", d["source"], d["target"])
		if d["permissions"] != nil {
			text += fmt.Sprintf(":%v", d["permissions"])
		}
		out = append(out, text)
	}
	return out
}

// singlePorts expands ranges of published ports into single numbers.
func singlePorts(list []map[string]any) []any {
	var out []any
	for _, p := range list {
		text, _ := p["published"].(string)
		published, err := portRange(text)
		if text == "" || err != nil {
			out = append(out, p)
			continue
		}
		for _, n := range published {
			if ip, ok := p["host_ip"].(string); ok && p["mode"] == "ingress" { // docker accepts only the short form
				out = append(out, fmt.Sprintf("%s:%d:%v/%v", bracketed(ip), n, p["target"], p["protocol"]))
				continue
			}
			one := maps.Clone(p)
			one["published"] = int(n)
			out = append(out, one)
		}
	}
	return out
}

// bracketed formats an address for use before a port.
func bracketed(ip string) string {
	if strings.Contains(ip, ":") {
		return "[" + ip + "]"
	}
	return ip
}

// keepLast removes the items of a list that a later file replaces: the same port, secret or config. With only one file,
// both items are meant.
func keepLast(service map[string]any, list string, keys ...string) {
	all := maplist(service[list])
	var out []any
	for i, one := range all {
		same := func(later map[string]any) bool {
			if one["host_ip"] != nil && later["host_ip"] != nil && one["target"] == later["target"] {
				return false // the same port at another address
			}
			differs := func(key string) bool { return fmt.Sprint(later[key]) != fmt.Sprint(one[key]) }
			return !slices.ContainsFunc(keys, differs)
		}
		if one[keys[0]] == nil || !slices.ContainsFunc(all[i+1:], same) {
			out = append(out, one)
		}
	}
	if len(out) > 0 {
		service[list] = out
	}
}

func maplist(v any) []map[string]any {
	list, _ := v.([]any)
	var out []map[string]any
	for _, one := range list {
		if m, ok := one.(map[string]any); ok {
			out = append(out, m)
		}
	}
	return out
}

func submaps(v any) []map[string]any {
	all, _ := v.(map[string]any)
	return maplist(slices.Collect(maps.Values(all)))
}
