package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/schema"
	"github.com/compose-spec/compose-go/v2/tree"
	"github.com/docker/go-connections/nat"
	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/spelling"
)

// keySupport says what happens to a key of a service in a swarm. Its texts complete a sentence that begins with the
// key. Without a text, the key is supported.
type keySupport struct {
	note   string // it has no effect, and few services need it
	warn   string // it has no effect; a service that needs it will report that itself
	refuse string // without it the service would do something else, or be exposed in a way that the file prevents
}

const (
	asDocker = "has no effect in a swarm"
	oneHost  = "applies only to containers on a single machine"
)

// serviceKeys has every service key of the Compose specification. A key that is missing here was added to the
// specification later, and is refused.
var serviceKeys = map[string]keySupport{
	// Supported. The keys expose, develop and attach are accepted, and mean nothing for a stack.
	"image": {}, "command": {}, "entrypoint": {}, "environment": {}, "env_file": {}, "labels": {}, "label_file": {},
	"deploy": {}, "ports": {}, "networks": {}, "volumes": {}, "tmpfs": {}, "secrets": {}, "configs": {},
	"healthcheck": {}, "hostname": {}, "extra_hosts": {}, "dns": {}, "dns_opt": {}, "dns_search": {}, "user": {},
	"working_dir": {}, "read_only": {}, "init": {}, "tty": {}, "stdin_open": {}, "stop_signal": {},
	"stop_grace_period": {}, "sysctls": {}, "cap_add": {}, "cap_drop": {}, "ulimits": {}, "oom_score_adj": {},
	"logging": {}, "group_add": {}, "restart": {}, "depends_on": {}, "build": {}, "scale": {}, "mem_limit": {},
	"mem_reservation": {}, "cpus": {}, "pids_limit": {}, "security_opt": {}, "shm_size": {}, "profiles": {},
	"extends": {}, "platform": {}, "expose": {}, "develop": {}, "attach": {}, "isolation": {}, "pull_policy": {},
	"pre_start": {}, "post_start": {}, "pre_stop": {}, "container_name": {}, "memswap_limit": {}, "mem_swappiness": {},
	"devices": {}, "gpus": {},
	"links": {}, "network_mode": {}, // except for the modes that refusedNetworkMode refuses

	// docker stack deploy accepts and ignores these, too.
	"cgroup":         {note: asDocker},
	"cgroup_parent":  {note: asDocker},
	"domainname":     {note: asDocker + ": write the whole name in hostname"},
	"external_links": {warn: asDocker + ": attach the service to the other's network"},
	"ipc":            {warn: asDocker + ": the containers share no memory with others"},
	"mac_address":    {note: asDocker},
	"pid":            {warn: asDocker + ": the containers only see their own processes"},
	"privileged":     {warn: asDocker + ": the containers run without privileges; cap_add grants single capabilities"},
	"userns_mode":    {note: asDocker},

	"device_cgroup_rules": {warn: asDocker + ": the containers can use only what is listed under devices"},

	// Performance settings.
	"annotations":        {note: asDocker},
	"blkio_config":       {note: asDocker},
	"cpu_count":          {note: asDocker},
	"cpu_percent":        {note: asDocker},
	"cpu_rt_period":      {note: asDocker},
	"cpu_rt_runtime":     {note: asDocker},
	"cpu_shares":         {note: asDocker + ": deploy.resources.reservations.cpus keeps a share free"},
	"cpuset":             {note: asDocker},
	"pull_refresh_after": {note: asDocker},
	"uts":                {note: asDocker},

	"cpu_period":       {refuse: "is not supported in a swarm: write deploy.resources.limits.cpus"},
	"cpu_quota":        {refuse: "is not supported in a swarm: write deploy.resources.limits.cpus"},
	"credential_spec":  {refuse: "is for Windows containers, which are not supported"},
	"models":           {refuse: "is not supported in a swarm: run the model as a service"},
	"oom_kill_disable": {refuse: "is not supported in a swarm"},
	"provider":         {refuse: "is not supported in a swarm"},
	"runtime":          {refuse: "is not supported in a swarm: set the default runtime of the nodes' engines"},
	"storage_opt":      {refuse: "is not supported in a swarm"},
	"umask":            {refuse: "is not supported in a swarm"},
	"use_api_socket": {refuse: "is not supported in a swarm: mount the directory of the node's socket, and name it " +
		"in DOCKER_HOST"},
	"volumes_from": {refuse: oneHost + ": name the volume in both services"},
}

// topKeys are the top-level keys that are refused.
var topKeys = map[string]keySupport{
	"models": {refuse: "is not supported in a swarm: run the model as a service"},
}

// checkKeys finds keys that are not in the Compose specification, most of them misspelled.
func (l *load) checkKeys() error {
	known := knownKeys()
	var wrong []error
	for _, f := range l.sources.files {
		for _, doc := range f.docs {
			known.check(root(doc), nil, map[*yaml.Node]bool{}, func(k *yaml.Node, path []string) {
				// Below a wildcard any name is allowed, so only names in the specification's own mappings are
				// suggested.
				hint := known.near(path, k.Value)
				if v := child(root(doc), k.Value); len(path) == 0 &&
					(child(v, "image") != nil || child(v, "build") != nil) {
					hint = ": write the service under services"
				} else if len(path) == 2 && path[0] == "jobs" && k.Value == "deploy" {
					hint = ": in a job, write " + jobDeploy
				}
				wrong = append(wrong, fmt.Errorf("%s:%d: %s is not a key of a Compose file%s",
					f.name, k.Line, strings.Join(append(slices.Clone(path), k.Value), "."), hint))
			})
			wrong = slices.Concat(wrong, checkPorts(f, doc), checkTargets(f, doc), checkOwnKeys(f, doc),
				checkJobExtends(f, doc))
		}
	}
	return errors.Join(wrong...)
}

// checkJobExtends refuses extends in a job. compose-go would follow it, but the limits on size, the places of errors
// and the lists that are joined know only the services that extend others.
func checkJobExtends(f *sourceFile, doc *yaml.Node) (wrong []error) {
	jobs := child(root(doc), "jobs")
	if jobs == nil {
		return nil
	}

	for i := 1; i < len(jobs.Content); i += 2 {
		if base := child(resolved(jobs.Content[i]), "extends"); base != nil {
			wrong = append(wrong, f.errorf(base.Line, "jobs.%s.extends is not supported: give the shared keys "+
				"a YAML anchor (&NAME), and merge them into the job with <<: *NAME", jobs.Content[i-1].Value))
		}
	}
	return wrong
}

// checkPorts parses the short forms of ports, because compose-go does not report the place of an invalid one. It skips
// those with variables.
func checkPorts(f *sourceFile, doc *yaml.Node) (wrong []error) {
	services := workloads(doc)
	if services == nil || services.Kind != yaml.MappingNode {
		return nil
	}
	for i := 0; i+1 < len(services.Content); i += 2 {
		list := child(services.Content[i+1], "ports")
		if list == nil || list.Kind != yaml.SequenceNode {
			continue
		}
		for _, port := range list.Content {
			text := scalar(port)
			if text == "" || strings.Contains(text, "$") {
				continue
			}
			if _, _, err := nat.ParsePortSpecs([]string{text}); err != nil {
				name := services.Content[i].Value
				wrong = append(wrong, f.errorf(port.Line, "%s %s: port %q: %w", kindOf(name, f), name, text, err))
			}
		}
	}
	return wrong
}

// keyTree has the keys that the specification allows in a mapping. If it is nil, anything is allowed.
type keyTree struct {
	named map[string]*keyTree
	any   *keyTree // for names that users choose, and for the items of lists
}

func knownKeys() *keyTree {
	top := &keyTree{}
	paths := slices.Clone(schema.AttributePaths())
	for _, p := range clusterSpecKeys {
		paths = append(paths, tree.NewPath("volumes", tree.PathMatchAll, clusterSpec)+"."+p)
	}
	for _, p := range paths {
		at := top
		for _, part := range p.Parts() {
			if part == tree.PathMatchAll || part == tree.PathMatchList {
				at.any = cmp.Or(at.any, &keyTree{})
				at = at.any
				continue
			}
			if at.named == nil {
				at.named = map[string]*keyTree{}
			}
			if at.named[part] == nil {
				at.named[part] = &keyTree{}
			}
			at = at.named[part]
		}
	}
	return top
}

func (t *keyTree) below(key string) *keyTree {
	if sub := t.named[key]; sub != nil {
		return sub
	}
	return t.any
}

// check calls report for each key that is not in the tree. In mappings that the tree does not describe, all keys are
// allowed.
func (t *keyTree) check(n *yaml.Node, path []string, seen map[*yaml.Node]bool,
	report func(k *yaml.Node, path []string)) {
	n = resolved(n)
	allowsAll := t == nil || (t.named == nil && t.any == nil)
	if n == nil || seen[n] || allowsAll {
		return
	}
	seen[n] = true
	switch n.Kind {
	case yaml.SequenceNode:
		for _, item := range n.Content {
			if t.any != nil {
				t.any.check(item, path, seen, report)
			}
		}
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			k := n.Content[i]
			switch below := t.below(k.Value); {
			case k.Value == "<<":
				t.checkMerged(n.Content[i+1], path, seen, report)
			case strings.HasPrefix(k.Value, "x-") && t.named[k.Value] == nil && len(path) != 1:
			case below == nil:
				report(k, path)
			default:
				below.check(n.Content[i+1], append(slices.Clone(path), k.Value), seen, report)
			}
		}
	}
}

func (t *keyTree) checkMerged(n *yaml.Node, path []string, seen map[*yaml.Node]bool,
	report func(k *yaml.Node, path []string)) {
	n = resolved(n)
	if n.Kind != yaml.SequenceNode {
		t.check(n, path, seen, report)
		return
	}
	for _, one := range n.Content {
		t.check(one, path, seen, report)
	}
}

// near returns " (did you mean …?)" with the specification's key that is most similar to a wrong one.
func (t *keyTree) near(path []string, wrong string) string {
	for _, part := range path {
		t = t.below(part)
		if t == nil {
			return ""
		}
	}
	return spelling.DidYouMean("", wrong, slices.Sorted(maps.Keys(t.named)))
}

// checkServiceKeys adds notes or errors for unsupported keys of the services that are deployed.
func (l *load) checkServiceKeys(model map[string]any) {
	for _, key := range slices.Sorted(maps.Keys(topKeys)) {
		if _, there := model[key]; there {
			l.errorAt([]string{key}, "%s %s", key, topKeys[key].refuse)
		}
	}
	services, _ := model["services"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(l.project.Services)) {
		service, _ := services[name].(map[string]any)
		config := l.project.Services[name]
		for _, key := range slices.Sorted(maps.Keys(service)) {
			v, known := serviceKeys[key]
			switch {
			case strings.HasPrefix(key, "x-"), strings.HasPrefix(key, "#"), key == "name", service[key] == nil,
				service[key] == false:
				continue
			case key == "network_mode":
				v.refuse = refusedNetworkMode(config.NetworkMode)
			case key == "runtime" && config.Runtime == nvidiaRuntime:
				continue
			case key == "ipc" && config.Ipc == "host" && config.ShmSize == 0:
				v = keySupport{note: "is not shared with the node: with `ipc: host`, each task has a large /dev/shm " +
					"of its own"}
			case !known:
				v = keySupport{refuse: "is not known to this version"}
			}
			l.reportKey(v, name, key)
		}
	}
}

func (l *load) reportKey(v keySupport, service, key string) {
	path := []string{"services", service, key}
	switch {
	case v.refuse != "":
		l.errorAbout(path, "%s %s", key, v.refuse)
	case v.warn != "":
		l.noteUnmet(path, "%s %s", key, v.warn)
	case v.note != "":
		l.noteNoEffect(path, "%s %s", key, v.note)
	}
}

// subject returns what the files call the object at the start of a path: "service web", "job backup", "volume data".
func (l *load) subject(path []string) string {
	if path[0] == "services" {
		return kindOf(path[1], l.sources.files...) + " " + path[1]
	}
	return strings.TrimSuffix(path[0], "s") + " " + path[1]
}

// errorAbout is errorAt for an error about the object at the start of the path. It names that object first.
func (l *load) errorAbout(path []string, format string, args ...any) {
	l.errorAt(path, "%s: %w", l.subject(path), fmt.Errorf(format, args...))
}

// errorAt adds an error with its place in the files.
func (l *load) errorAt(path []string, format string, args ...any) {
	l.errorAtPlace(l.sources.position(path...), path, format, args...)
}

// errorAtPlace is errorAt for a caller that knows a better position.
func (l *load) errorAtPlace(position string, path []string, format string, args ...any) {
	l.problemPaths = append(l.problemPaths, path)
	l.problems = append(l.problems, fmt.Errorf("%s%w", position, fmt.Errorf(format, args...)))
}
