package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/docker/docker/api/types/swarm"
	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// written is a value as the files have it.
type written struct {
	text, at string
	// isBare is set for a name without a value.
	isBare bool
}

// wholeValues are the keys of a service that have one value, which a later file replaces.
var wholeValues = map[string]func(*swarm.ContainerSpec) []string{
	"command":     func(c *swarm.ContainerSpec) []string { return c.Args },
	"entrypoint":  func(c *swarm.ContainerSpec) []string { return c.Command },
	"user":        func(c *swarm.ContainerSpec) []string { return []string{c.User} },
	"hostname":    func(c *swarm.ContainerSpec) []string { return []string{c.Hostname} },
	"working_dir": func(c *swarm.ContainerSpec) []string { return []string{c.Dir} },
}

// labelValues are the keys of a service that become labels.
var labelValues = map[string]string{webKey: state.LabelWeb, egressKey: egress.Label}

// gapFinder collects the gaps of one service.
type gapFinder struct {
	*load
	service string
	gaps    []Gap
}

// findGaps returns the gaps in a service's values.
func (l *load) findGaps(service string) []Gap {
	f := &gapFinder{load: l, service: service}
	f.inEnvironment()
	f.inLabels()
	f.inWholeValues()
	f.inMounts()
	f.inPorts()
	return f.gaps
}

// withHoles replaces the variables in a text, each that is not set by a hole. It also returns the first of those.
func (l *load) withHoles(text string) (pattern, variable string) {
	replace := func(part string, m template.Mapping, c *template.Config) (string, error) {
		value, found, err := template.DefaultReplacementAppliedFunc(part, m, c)
		if name := strings.Trim(part, "${}"); !found && err == nil && slices.Contains(l.unset, name) {
			variable = cmp.Or(variable, name)
			return hole, nil
		}
		return value, err
	}
	lookup := func(name string) (string, bool) {
		if name == projectVariable {
			return l.Stack, true
		}
		return l.lookup(name)
	}

	if len(l.unset) == 0 {
		return text, ""
	}
	pattern, _ = template.SubstituteWithOptions(text, lookup, template.WithoutLogging,
		template.WithReplacementFunction(replace))
	return pattern, variable
}

func (f *gapFinder) add(w written, what string, read func(*swarm.ServiceSpec) string) {
	if pattern, variable := f.withHoles(w.text); variable != "" {
		f.gaps = append(f.gaps, Gap{Cause: variable, at: w.at, what: what, pattern: pattern, read: read})
	}
}

// each visits the values at a path in the service, in the order in which they are merged.
func (f *gapFinder) each(path []string, visit func(file string, n *yaml.Node)) {
	f.eachKey(f.service, path[0], map[string]bool{}, func(file string, _, n *yaml.Node) {
		for _, key := range path[1:] {
			n = child(n, key)
		}
		if n != nil {
			visit(file, n)
		}
	})
}

func placeIn(file string, n *yaml.Node) string { return fmt.Sprintf("%s:%d: ", file, n.Line) }

// pairs returns the merged entries of a mapping, or of a list of NAME=VALUE.
func (f *gapFinder) pairs(path ...string) map[string]written {
	all := map[string]written{}
	f.each(path, func(file string, n *yaml.Node) {
		if n.Tag == "!reset" || n.Tag == "!override" {
			clear(all)
		}

		if n.Kind == yaml.SequenceNode {
			for _, item := range n.Content {
				name, value, has := strings.Cut(scalar(item), "=")
				all[name] = written{text: value, at: placeIn(file, item), isBare: !has}
			}
			return
		}

		var merged map[string]yaml.Node
		_ = n.Decode(&merged) // compose-go has accepted it
		for name, value := range merged {
			all[name] = written{
				text: scalar(&value), at: placeIn(file, &value), isBare: resolved(&value).ShortTag() == "!!null",
			}
		}
	})
	return all
}

// keptVariable matches a variable that an env file has kept as text, because it is not set.
var keptVariable = lazyregexp.New(`\$\{([A-Za-z_]\w*)\}`)

func (f *gapFinder) inEnvironment() {
	own := f.pairs("environment")
	files := f.envFileGaps[f.service]
	values := f.project.Services[f.service].Environment
	inFiles := f.sources.position("services", f.service, "env_file")
	missing := func(name, at string) Gap {
		return Gap{Cause: name, at: at, what: "its value", pattern: hole, read: readVariable(name)}
	}

	for _, name := range slices.Sorted(maps.Keys(own)) {
		if w := own[name]; !w.isBare {
			f.add(w, "the value of "+name, readVariable(name))
		} else if values[name] == nil {
			f.gaps = append(f.gaps, missing(name, w.at))
		}
	}

	for _, name := range files.unset {
		if _, isOwn := own[name]; !isOwn && values[name] == nil && files.hasBareNames {
			f.gaps = append(f.gaps, missing(name, inFiles))
		}
	}

	for _, name := range slices.Sorted(maps.Keys(values)) {
		if _, isOwn := own[name]; isOwn || values[name] == nil {
			continue
		}
		for _, m := range keptVariable.FindAllStringSubmatch(*values[name], -1) {
			if slices.Contains(files.unset, m[1]) {
				f.gaps = append(f.gaps, Gap{Cause: m[1], at: inFiles, what: "the value of " + name,
					pattern: keptVariable.ReplaceAllString(*values[name], hole), read: readVariable(name)})
			}
		}
	}

	for _, path := range files.missing {
		f.gaps = append(f.gaps, Gap{Cause: path, at: inFiles})
	}
}

func (f *gapFinder) inLabels() {
	ofContainer := f.pairs("labels")
	for _, key := range slices.Sorted(maps.Keys(ofContainer)) {
		f.add(ofContainer[key], "the label "+key, func(s *swarm.ServiceSpec) string {
			return s.TaskTemplate.ContainerSpec.Labels[key]
		})
	}

	ofService := f.pairs("deploy", "labels")
	for _, key := range slices.Sorted(maps.Keys(ofService)) {
		f.add(ofService[key], "the label "+key, func(s *swarm.ServiceSpec) string { return s.Labels[key] })
	}

	for _, key := range slices.Sorted(maps.Keys(labelValues)) {
		f.add(f.last(key), "its "+key, func(s *swarm.ServiceSpec) string { return s.Labels[labelValues[key]] })
	}
}

// last returns the value at a path in the last file that has it. The items of a list are joined by spaces.
func (f *gapFinder) last(path ...string) (w written) {
	f.each(path, func(file string, n *yaml.Node) {
		w = written{text: strings.Join(texts(n), " "), at: placeIn(file, n)}
	})
	return w
}

func (f *gapFinder) inWholeValues() {
	// A command in one text loses its quotes when it is split.
	plain := func(text string) string {
		return strings.Join(strings.Fields(strings.NewReplacer(`"`, "", "'", "").Replace(text)), " ")
	}
	add := func(w written, key string, read func(*swarm.ContainerSpec) []string) {
		before := len(f.gaps)
		f.add(w, "its "+key, func(s *swarm.ServiceSpec) string {
			return plain(strings.Join(read(s.TaskTemplate.ContainerSpec), " "))
		})
		if len(f.gaps) > before {
			f.gaps[before].pattern = plain(f.gaps[before].pattern)
		}
	}

	for _, key := range slices.Sorted(maps.Keys(wholeValues)) {
		add(f.last(key), key, wholeValues[key])
	}
	add(f.last("healthcheck", "test"), "health check", func(c *swarm.ContainerSpec) []string {
		if c.Healthcheck == nil {
			return nil
		}
		return c.Healthcheck.Test
	})
}

// mountTarget matches the target and the options in the short form of a mount.
var mountTarget = lazyregexp.New(`:(/[^:]*)(:[\w,]+)?$`)

// inMounts finds sources such as ${DATA}/db, which would become another directory of the node.
func (f *gapFinder) inMounts() {
	sources := map[string]written{}
	f.each([]string{"volumes"}, func(file string, list *yaml.Node) {
		for _, n := range list.Content {
			source, target := scalar(child(n, "source")), scalar(child(n, "target"))
			if m := mountTarget.FindStringSubmatch(scalar(n)); m != nil {
				source, target = strings.TrimSuffix(scalar(n), m[0]), m[1]
			}
			sources[strings.TrimSuffix(target, "/")] = written{text: source, at: placeIn(file, n)}
		}
	})

	for _, target := range slices.Sorted(maps.Keys(sources)) {
		f.add(sources[target], "the source of "+target, func(s *swarm.ServiceSpec) string {
			for _, m := range s.TaskTemplate.ContainerSpec.Mounts {
				if strings.TrimSuffix(m.Target, "/") == target {
					return m.Source
				}
			}
			return ""
		})
	}
}

// inPorts finds addresses such as in ${ADDRESS}:80:80, without which a port would be open at all addresses.
func (f *gapFinder) inPorts() {
	f.each([]string{"ports"}, func(file string, list *yaml.Node) {
		for _, n := range list.Content {
			text := scalar(n)
			if child(n, "host_ip") != nil {
				text = fmt.Sprintf("%s:%s:0/%s", scalar(child(n, "host_ip")), scalar(child(n, "published")),
					scalar(child(n, "protocol")))
			}

			pattern, variable := f.withHoles(text)
			ports, lacksAddress := strings.CutPrefix(pattern, hole+":")
			published, target, isPublished := strings.Cut(ports, ":")
			if !lacksAddress || !isPublished {
				continue
			}

			_, protocol, _ := strings.Cut(target, "/")
			label := state.LabelPublish + published + "/" + cmp.Or(protocol, "tcp")
			f.gaps = append(f.gaps, Gap{Cause: variable, at: placeIn(file, n), what: "the address of port " + published,
				pattern: hole, read: func(s *swarm.ServiceSpec) string { return s.Labels[label] }})
		}
	})
}

// configGaps returns the gap in the content of a config, if it has one.
func (l *load) configGaps(key string) []Gap {
	var w written
	for _, f := range l.sources.files {
		for _, doc := range f.docs {
			if n := child(child(child(root(doc), "configs"), key), "content"); n != nil {
				w = written{text: scalar(n), at: placeIn(f.name, n)}
			}
		}
	}

	finder := &gapFinder{load: l}
	finder.add(w, "its content", nil)
	return finder.gaps
}
