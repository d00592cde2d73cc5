package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
)

// Keys of a job for what the specification gives only to services, or to neither.
const (
	jobDeploy  = "x-deploy"
	jobTimeout = "x-timeout"
)

// workloads returns the services and jobs of a document as one mapping, or nil if it has none.
func workloads(doc *yaml.Node) *yaml.Node {
	services, jobs := child(root(doc), "services"), child(root(doc), "jobs")
	if services == nil || jobs == nil {
		return cmp.Or(services, jobs)
	}
	return &yaml.Node{Kind: services.Kind, Content: slices.Concat(services.Content, jobs.Content)}
}

// kindOf returns what the files call a workload: "job" or "service".
func kindOf(name string, files ...*sourceFile) string {
	has := func(section string) bool {
		return slices.ContainsFunc(files, func(f *sourceFile) bool { return f.line([]string{section, name}) > 0 })
	}
	if has("jobs") && !has("services") {
		return "job"
	}
	return "service"
}

// jobPath returns where a key of a service is if that service is written as a job.
func jobPath(path []string) []string {
	if len(path) < 2 || path[0] != "services" {
		return nil
	}
	path = slices.Concat([]string{"jobs"}, path[1:])
	if len(path) > 2 && path[2] == "deploy" {
		path[2] = jobDeploy
	}
	return path
}

// jobsToServices rewrites the jobs of a model as services in a job's mode, with labels for their triggers. So all keys
// that both have are translated by the same code.
func jobsToServices(l *load, model map[string]any) {
	jobs, _ := model["jobs"].(map[string]any)
	delete(model, "jobs")
	services, _ := model["services"].(map[string]any)
	if services == nil && len(jobs) > 0 {
		services = map[string]any{}
		model["services"] = services
	}
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		job, _ := jobs[name].(map[string]any)
		if services[name] != nil {
			l.errorAt([]string{"jobs", name}, "job %s has the name of a service: rename one of them", name)
			continue
		}
		deploy := map[string]any{"mode": "replicated-job"}
		if own, has := job[jobDeploy]; has {
			for _, err := range l.invalid(own, "services", name, "deploy") {
				l.problems = append(l.problems, fmt.Errorf("%s", strings.Replace(err.Error(),
					"services."+name+".deploy", "jobs."+name+"."+jobDeploy, 1)))
			}
			keys, _ := own.(map[string]any)
			maps.Copy(deploy, keys)
		}
		if deploy["mode"] == "replicated-job" && deploy["replicas"] == nil {
			deploy["replicas"] = 1 // as the swarm stores it, so that the next deploy finds no difference
		}
		labels := triggerLabels(l, name, job)
		var own types.Labels
		if deploy["labels"] != nil && own.DecodeMapstructure(deploy["labels"]) == nil { // else the schema has refused
			for key, value := range own {
				labels[key] = value
			}
		}
		deploy["labels"] = labels
		if deploy["restart_policy"] == nil {
			deploy["restart_policy"] = map[string]any{"condition": "none"}
		}
		delete(job, "triggers")
		delete(job, jobDeploy)
		delete(job, jobTimeout)
		job["deploy"] = deploy
		services[name] = job
	}
}

// triggerLabels returns the labels for a job's triggers and time limit.
func triggerLabels(l *load, name string, job map[string]any) map[string]any {
	check := func(err error, keys ...string) bool {
		if err != nil {
			l.errorAbout(append([]string{"jobs", name}, keys...), "%w", err)
		}
		return err == nil
	}
	triggers, _ := job["triggers"].(map[string]any)
	var lines []string
	for i, schedule := range maplist(triggers["schedule"]) {
		at := func(key string) []string { return []string{"triggers", "schedule", strconv.Itoa(i), key} }
		line := fmt.Sprint(schedule["cron"])
		_, err := cron.Parse(line)
		check(err, at("cron")...)
		for _, option := range []string{"timezone", "concurrency", "missed_fires"} {
			if value, ok := schedule[option].(string); ok {
				line += " " + option + "=" + value
			}
		}
		if zone, ok := schedule["timezone"].(string); ok {
			_, err := cron.Zone(zone)
			check(err, at("timezone")...)
		}
		lines = append(lines, line)
	}
	labels := map[string]any{state.LabelSchedule: cmp.Or(strings.Join(lines, cron.Separator+" "), state.ScheduleManual)}
	for _, o := range []struct {
		label string
		value any
		at    []string
	}{
		{state.LabelManual, triggers["manual"], []string{"triggers", "manual"}},
		{state.LabelRunTimeout, job[jobTimeout], []string{jobTimeout}},
	} {
		if o.value != nil && o.value != true {
			text := fmt.Sprint(o.value)
			labels[o.label] = text
			_, err := cron.JobOf(map[string]string{state.LabelSchedule: state.ScheduleManual, o.label: text})
			check(err, o.at...)
		}
	}
	return labels
}

// hookLabels has the label for each key with hooks.
var hookLabels = map[string]string{
	"pre_start": state.LabelPreStart, "post_start": state.LabelPostStart, "pre_stop": state.LabelPreStop,
}

// hookKeys are the supported keys of a hook.
var hookKeys = []string{"command", "entrypoint", "environment", "image", "user", "working_dir"}

// addHooks adds the labels for a service's hooks.
func addHooks(l *load, name string, s *types.ServiceConfig, labels map[string]string) {
	all := map[string][]state.Hook{}
	add := func(key string, h state.Hook, env types.MappingWithEquals) {
		h.Environment = environment(env.Resolve(l.project.Environment.Resolve).RemoveEmpty())
		if key == "pre_start" { // the others run in the service's container, without templates
			h.Environment = literalBraces(h.Environment)
		}
		all[key] = append(all[key], h)
	}
	for _, h := range s.PreStart {
		add("pre_start", state.Hook{Command: h.Command, Entrypoint: h.Entrypoint, Image: h.Image, User: h.User,
			WorkingDir: h.WorkingDir}, h.Environment)
	}
	for key, list := range map[string][]types.ServiceHook{"post_start": s.PostStart, "pre_stop": s.PreStop} {
		for _, h := range list {
			add(key, state.Hook{Command: h.Command, User: h.User, WorkingDir: h.WorkingDir}, h.Environment)
		}
	}
	service, _ := valueAt(l.model["services"], name).(map[string]any)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		for i, hook := range maplist(service[key]) {
			for _, k := range slices.Sorted(maps.Keys(hook)) {
				isAllowed := slices.Contains(hookKeys, k) || strings.HasPrefix(k, "x-")
				isSet := hook[k] != nil && hook[k] != false
				if isSet && !isAllowed {
					l.errorAbout([]string{"services", name, key, strconv.Itoa(i), k}, "%s: %s is not supported in a "+
						"swarm: a hook has the service's settings, and may change its command, user, working_dir and "+
						"environment; pre_start also its image and entrypoint", key, k)
				}
			}
		}
		var text strings.Builder
		e := json.NewEncoder(&text)
		e.SetEscapeHTML(false)
		_ = e.Encode(all[key]) // plain data
		labels[hookLabels[key]] = strings.TrimSpace(text.String())
	}
}

// withoutLabel removes the label that a key has become.
func withoutLabel(label string) func(*serviceSpec, *containerSpec) {
	return func(s *serviceSpec, _ *containerSpec) {
		s.Labels = maps.Clone(s.Labels)
		delete(s.Labels, label)
	}
}
