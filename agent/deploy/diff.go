package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Difference is one difference between two specs.
type Difference struct {
	// What names the field that differs.
	What string
	// Values is "OLD → NEW". It is empty if a value is long or may be secret.
	Values string
}

// String returns the difference as a plan shows it.
func (d Difference) String() string {
	if d.Values == "" {
		return d.What
	}
	return d.What + " " + d.Values
}

// Differences returns how a service's present spec differs from a new one. Both must name their networks. It compares
// secrets and configs by name, and ignores what the swarm fills in.
func Differences(have, want swarm.ServiceSpec) (all []Difference) {
	if !updatesProjectBinds(&have, &want) {
		have.Labels = state.WithoutProjectBinds(have.Labels)
		want.Labels = state.WithoutProjectBinds(want.Labels)
	}

	walkDiff("", specTree(have), specTree(want), func(path string, old, now any) {
		all = append(all, describeChange(path, old, now))
	})
	if addsDirCreation(have, want) {
		all = append(all, Difference{What: "missing directories of bind mounts are created"})
	}
	return all
}

// updatesProjectBinds reports whether a spec's state.LabelProjectBinds alone is a reason for an update. A spec without
// it keeps the present one, and an update would run a job again.
func updatesProjectBinds(have, want *swarm.ServiceSpec) bool {
	if want.Labels[state.LabelProjectBinds] == "" || state.ModeOf(want.Mode).Job() {
		return false
	}
	return !slices.Equal(state.ProjectBinds(have.Labels), state.ProjectBinds(want.Labels))
}

// Diff returns the Differences as texts.
func Diff(have, want swarm.ServiceSpec) (texts []string) {
	for _, d := range Differences(have, want) {
		texts = append(texts, d.String())
	}
	return texts
}

// ReplacesTasks reports whether an update between the specs replaces tasks, wherever they run.
func ReplacesTasks(have, want swarm.ServiceSpec) bool {
	revision := func(spec swarm.ServiceSpec) *state.Revision {
		var s state.Service
		text, _ := json.Marshal(withoutEmpty(specTree(spec))) // plain data
		if err := json.Unmarshal(text, &s.Spec); err != nil {
			panic(err)
		}
		return s.Revision()
	}
	return !state.SameButPlacement(revision(have), revision(want))
}

// withoutEmpty deletes the fields of a tree that mean the same as missing ones.
func withoutEmpty(tree map[string]any) map[string]any {
	for key, value := range tree {
		if empty(value) {
			delete(tree, key)
		} else if inner, isTree := value.(map[string]any); isTree {
			withoutEmpty(inner)
		}
	}
	return tree
}

// addsDirCreation reports whether an update lets engines create the directories of mounts that the service already
// has. Such a change replaces no tasks.
func addsDirCreation(have, want swarm.ServiceSpec) bool {
	creates := func(m mount.Mount) bool { return pointer.Value(m.BindOptions).CreateMountpoint }
	old := pointer.Value(have.TaskTemplate.ContainerSpec).Mounts
	return slices.ContainsFunc(pointer.Value(want.TaskTemplate.ContainerSpec).Mounts, func(m mount.Mount) bool {
		i := slices.IndexFunc(old, func(o mount.Mount) bool { return o.Target == m.Target })
		return creates(m) && i >= 0 && !creates(old[i])
	})
}

// specTree converts a spec into plain values, with the defaults that the swarm stores.
func specTree(s swarm.ServiceSpec) map[string]any {
	s.TaskTemplate.Runtime = cmp.Or(s.TaskTemplate.Runtime, swarm.RuntimeContainer)
	if s.Mode.Replicated != nil && s.Mode.Replicated.Replicas == nil {
		s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	}
	state.FillUpdateConfigs(&s, state.ShownUpdateConfig)
	endpoint := pointer.Value(s.EndpointSpec)
	endpoint.Mode = cmp.Or(endpoint.Mode, swarm.ResolutionModeVIP)
	endpoint.Ports = slices.Clone(endpoint.Ports)
	for i, p := range endpoint.Ports {
		endpoint.Ports[i].Protocol = state.Protocol(p)
		endpoint.Ports[i].PublishMode = cmp.Or(p.PublishMode, swarm.PortConfigPublishModeIngress)
	}
	s.EndpointSpec = &endpoint
	s = state.OrderedService(s)
	if c := s.TaskTemplate.ContainerSpec; c != nil && c.Isolation.IsDefault() {
		copied := *c
		copied.Isolation = container.IsolationEmpty
		s.TaskTemplate.ContainerSpec = &copied
	}
	text, err := json.Marshal(s)
	if err != nil {
		panic(err) // plain data
	}
	var tree map[string]any
	if err := json.Unmarshal(text, &tree); err != nil {
		panic(err)
	}
	container, _ := tree["TaskTemplate"].(map[string]any)["ContainerSpec"].(map[string]any)
	for _, key := range []string{"Secrets", "Configs"} {
		list, _ := container[key].([]any)
		for _, one := range list {
			delete(one.(map[string]any), strings.TrimSuffix(key, "s")+"ID")
		}
	}
	return tree
}

// empty reports whether a value means the same as a missing one.
func empty(v any) bool {
	switch v := v.(type) {
	case nil:
		return true
	case string:
		return v == ""
	case bool:
		return !v
	case []any:
		return len(v) == 0
	case map[string]any:
		for _, one := range v {
			if !empty(one) {
				return false
			}
		}
		return true
	}
	return false
}

// walkDiff calls report for each value that differs between two trees, with its dotted path, in the order of the keys.
func walkDiff(path string, a, b any, report func(path string, old, now any)) {
	if empty(a) && empty(b) {
		return
	}
	x, aIsTree := asTree(a)
	y, bIsTree := asTree(b)
	if aIsTree && bIsTree {
		keys := maps.Clone(x)
		if keys == nil {
			keys = map[string]any{}
		}
		maps.Copy(keys, y)
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			walkDiff(strings.TrimPrefix(path+"."+key, "."), x[key], y[key], report)
		}
		return
	}
	if !reflect.DeepEqual(a, b) {
		report(path, a, b)
	}
}

// asTree returns the fields of a value. A missing value counts as a tree without fields.
func asTree(v any) (fields map[string]any, isTree bool) {
	fields, isTree = v.(map[string]any)
	return fields, isTree || v == nil
}

// describeChange describes a change with the field's name in the Engine API, without its path. For environment
// variables it prints only the names: they may contain passwords, and plans end up in logs.
func describeChange(path string, old, now any) Difference {
	for _, prefix := range []string{"TaskTemplate.ContainerSpec.", "TaskTemplate.", "EndpointSpec.",
		"Mode.Replicated."} {
		if rest, ok := strings.CutPrefix(path, prefix); ok {
			path = rest
			break
		}
	}
	if path == "Env" {
		return Difference{What: "Env (" + strings.Join(changedNames(old, now), ", ") + ")"}
	}
	if path == "Labels."+egress.Label {
		return Difference{What: "x-egress", Values: describeEgress(old, now)}
	}
	if path == "Labels."+state.LabelProjectBinds {
		return Difference{What: "which bind mounts are the project's"}
	}
	if path == "Secrets" || path == "Configs" {
		return Difference{What: describeReferences(path, changedReferences(old, now))}
	}
	before, oldFits := short(old)
	after, newFits := short(now)
	mayBeSecret := strings.Contains(path, "Labels") && path != "Labels."+state.LabelWeb
	if !oldFits || !newFits || mayBeSecret {
		return Difference{What: path}
	}
	return Difference{What: path, Values: before + " → " + after}
}

// describeEgress shows the entries that a list gains and loses, or both sides if one is missing or empty.
func describeEgress(old, now any) string {
	before, _ := old.(string)
	after, _ := now.(string)
	had, has := strings.Split(before, ","), strings.Split(after, ",")
	var changes []string
	for _, entry := range slices.Concat(has, had) {
		switch {
		case entry == "" || entry == egress.None:
			return reason.Clip(cmp.Or(before, "everything"), 80) + " → " + reason.Clip(cmp.Or(after, "everything"), 80)
		case !slices.Contains(had, entry):
			changes = append(changes, "+"+entry)
		case !slices.Contains(has, entry):
			changes = append(changes, "-"+entry)
		}
	}
	return reason.Clip(strings.Join(changes, " "), 160)
}

// changedNames are the variables that differ between two lists.
func changedNames(old, now any) []string {
	a, b := variablesByName(old), variablesByName(now)
	var names []string
	for name := range a {
		if b[name] != a[name] {
			names = append(names, name)
		}
	}
	for name := range b {
		if _, there := a[name]; !there {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// variablesByName returns the NAME=value entries of an environment by their names.
func variablesByName(env any) map[string]string {
	byName := map[string]string{}
	entries, _ := env.([]any)
	for _, entry := range entries {
		name, _, _ := strings.Cut(entry.(string), "=")
		byName[name] = entry.(string)
	}
	return byName
}

// changedReferences are the references to secrets or configs that a service gains or loses.
func changedReferences(old, now any) (changed []map[string]any) {
	for _, pair := range [][2]any{{now, old}, {old, now}} {
		list, _ := pair[0].([]any)
		other, _ := pair[1].([]any)
		for _, one := range list {
			if !slices.ContainsFunc(other, func(o any) bool { return reflect.DeepEqual(o, one) }) {
				changed = append(changed, one.(map[string]any))
			}
		}
	}
	return changed
}

// describeReferences names secrets or configs. A secret with a project's files is named by the path of its mount,
// because users know only that path.
func describeReferences(field string, references []map[string]any) string {
	var names, parts []string
	for _, ref := range references {
		list, text := &names, fmt.Sprint(cmp.Or(ref["SecretName"], ref["ConfigName"]))
		file, _ := ref["File"].(map[string]any)
		if file["Mode"] == float64(state.SeedMode) || file["Mode"] == float64(state.ArchiveMode) {
			list, text = &parts, fmt.Sprint("the files at ", file["Name"])
		}
		if !slices.Contains(*list, text) {
			*list = append(*list, text)
		}
	}
	if len(names) > 0 || len(parts) == 0 {
		parts = append(parts, field+" ("+strings.Join(names, ", ")+")")
	}
	return strings.Join(parts, "; ")
}

// short formats a value if it fits into a line.
func short(v any) (string, bool) {
	switch v := v.(type) {
	case nil:
		return "none", true
	case string:
		return v, len(v) <= 80 && !strings.Contains(v, "\n")
	case bool, float64:
		return fmt.Sprintf("%v", v), true
	case []any:
		words := make([]string, len(v))
		for i, one := range v {
			text, ok := one.(string)
			if !ok {
				return "", false
			}
			words[i] = text
		}
		text := "[" + strings.Join(words, " ") + "]"
		return text, len(text) <= 80
	}
	return "", false
}
