package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/swarm"
	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Swarm's limits, in bytes.
const (
	maxSecret = 500 << 10
	maxConfig = 1000 << 10
)

// secretsAndConfigs adds the secrets and configs that the files declare, used or not, as Docker does.
func (l *load) secretsAndConfigs() {
	for _, key := range slices.Sorted(maps.Keys(l.project.Secrets)) {
		if onlyForBuilds(l, key) {
			continue
		}
		if isCertificate(l.project.Secrets[key]) {
			l.stack.Secrets = append(l.stack.Secrets, l.certificate(key, l.project.Secrets[key]))
			continue
		}
		o := types.FileObjectConfig(l.project.Secrets[key])
		out := Secret{Key: key, External: bool(o.External)}
		out.Spec.Name = l.objectName(key, o)
		if !out.External {
			data, err := l.content(o, maxSecret)
			if err != nil {
				l.errorAbout([]string{"secrets", key}, "%w", err)
			} else if note := l.Machine.NoteText(data); note != "" {
				l.noteUnmet([]string{"secrets", key}, "%s", note)
			}
			out.Spec.Labels = l.stack.labels(o.Labels)
			out.Spec.Data = data
			out.Spec.Templating = driver(o.TemplateDriver, nil)
			out.Spec.Driver = driver(o.Driver, o.DriverOpts)
		}
		l.stack.Secrets = append(l.stack.Secrets, out)
	}
	for _, key := range slices.Sorted(maps.Keys(l.project.Configs)) {
		o := types.FileObjectConfig(l.project.Configs[key])
		out := Config{Key: key, External: bool(o.External)}
		out.Spec.Name = l.objectName(key, o)
		if !out.External {
			data, err := l.content(o, maxConfig)
			if err != nil {
				l.errorAbout([]string{"configs", key}, "%w", err)
			} else if note := l.Machine.NoteText(data); note != "" {
				l.noteUnmet([]string{"configs", key}, "%s", note)
			}
			l.refuseKeyInConfig(key, o.File, data)
			out.Spec.Labels = l.stack.labels(o.Labels)
			out.Spec.Data = data
			out.Spec.Templating = driver(o.TemplateDriver, nil)
			out.Gaps = l.configGaps(key)
		}
		l.stack.Configs = append(l.stack.Configs, out)
	}
}

// checkDuplicateNames refuses two objects of the same kind with the same name (name: …), because the second one could
// not be created.
func (l *load) checkDuplicateNames() {
	type named struct {
		section, key, name string
		external           bool
	}
	var all []named
	for _, n := range l.stack.Networks {
		all = append(all, named{"networks", n.Key, n.Name, n.External})
	}
	for _, s := range l.stack.Secrets {
		all = append(all, named{"secrets", s.Key, s.Spec.Name, s.External})
	}
	for _, c := range l.stack.Configs {
		all = append(all, named{"configs", c.Key, c.Spec.Name, c.External})
	}
	first := map[string]named{}
	for _, n := range all {
		other, taken := first[n.section+n.name]
		if !taken {
			first[n.section+n.name] = n
		} else if !n.external || !other.external {
			l.errorAt([]string{n.section, n.key}, "%s %s: %[1]s %[3]s is also called %[4]s: rename one of them",
				strings.TrimSuffix(n.section, "s"), n.key, other.key, n.name)
		}
	}
}

func driver(name string, options map[string]string) *swarm.Driver {
	if name == "" {
		return nil
	}
	return &swarm.Driver{Name: name, Options: options}
}

func (l *load) objectName(key string, o types.FileObjectConfig) string {
	if bool(o.External) {
		return cmp.Or(o.Name, key)
	}
	return cmp.Or(o.Name, l.stack.scope(key))
}

// content returns the data of a secret or config. A swarm accepts no empty ones.
func (l *load) content(o types.FileObjectConfig, most int64) ([]byte, error) {
	data, err := l.source(o, most)
	switch {
	case err != nil, o.Driver != "", len(data) > 0:
		return data, err
	case o.File != "":
		return nil, fmt.Errorf("file %s is empty: write the content into it", o.File)
	case o.Environment != "":
		return nil, fmt.Errorf("variable %s is empty", o.Environment)
	}
	return nil, errors.New("it is empty")
}

// source returns a file's content, a variable's value, or the text in the Compose file.
func (l *load) source(o types.FileObjectConfig, most int64) ([]byte, error) {
	switch {
	case o.Driver != "" && o.File != "":
		return nil, errors.New("driver and file cannot be used together")
	case o.Driver != "":
		return []byte{}, nil
	case o.File != "":
		return readLimited(o.File, most)
	case o.Environment != "":
		value, there := l.lookup(o.Environment)
		if !there {
			return nil, fmt.Errorf("variable %s is not set", o.Environment)
		}
		return []byte(value), nil
	case o.Content != "":
		return []byte(o.Content), nil
	}
	return nil, errors.New("it has no content: write file, environment, content (of configs), or external: true")
}

// lastOfEach removes references to a secret or config that a later file replaces. With only one file, all are meant,
// because a service may need the same secret at two paths.
func lastOfEach[T any](l *load, list []T, source func(T) string) []T {
	if len(l.config.ConfigFiles) < 2 {
		return list
	}
	var out []T
	for i, r := range list {
		if !slices.ContainsFunc(list[i+1:], func(later T) bool { return source(later) == source(r) }) {
			out = append(out, r)
		}
	}
	return out
}

// fileTarget returns the target of a service's reference. Docker's defaults: the key as the file's name, root, readable
// for all.
func fileTarget(r types.FileReferenceConfig) *swarm.SecretReferenceFileTarget {
	return &swarm.SecretReferenceFileTarget{
		Name: cmp.Or(r.Target, r.Source), UID: cmp.Or(r.UID, "0"), GID: cmp.Or(r.GID, "0"),
		Mode: os.FileMode(*cmp.Or(r.Mode, new(types.FileMode(0o444)))),
	}
}

// decimalMode matches a mode that was probably meant to be octal: 400 is a decimal number in YAML, 0400 an octal one.
var decimalMode = lazyregexp.New(`^[0-7]{3}$`)

// noteDecimalModes adds notes on modes without a leading 0. section is secrets or configs.
func (l *load) noteDecimalModes(service, section string) {
	for _, f := range l.sources.files {
		for _, doc := range f.docs {
			list := child(child(workloads(doc), service), section)
			if list == nil || list.Kind != yaml.SequenceNode {
				continue
			}
			for _, grant := range list.Content {
				m := child(grant, "mode")
				if m == nil || m.ShortTag() != "!!int" || !decimalMode.MatchString(m.Value) {
					continue
				}
				n, _ := strconv.Atoi(m.Value)
				l.noteUnmet([]string{"services", service, section}, "mode: %s of %s %s is a decimal number and gives "+
					"%s: did you mean 0%[1]s?",
					m.Value, strings.TrimSuffix(section, "s"), scalar(child(grant, "source")), os.FileMode(n))
			}
		}
	}
}

func (l *load) secretReferences(service string, list []types.ServiceSecretConfig) []*swarm.SecretReference {
	l.noteDecimalModes(service, "secrets")
	out := []*swarm.SecretReference{}
	identity := func(r types.ServiceSecretConfig) string {
		if isCertificate(l.project.Secrets[r.Source]) { // its key and its chain may have a target each
			return r.Source + " " + r.Target
		}
		return r.Source
	}
	for _, r := range lastOfEach(l, list, identity) {
		o, there := l.project.Secrets[r.Source]
		if !there {
			l.errorAbout([]string{"services", service, "secrets"},
				"secret %s is not defined: add it to the top-level secrets", r.Source)
			continue
		}
		out = append(out, &swarm.SecretReference{
			SecretName: l.objectName(r.Source, types.FileObjectConfig(o)),
			File:       fileTarget(types.FileReferenceConfig(r)),
		})
	}
	sort.SliceStable(out, func(i, j int) bool { return out[i].SecretName < out[j].SecretName })
	return out
}

func (l *load) configReferences(service string, list []types.ServiceConfigObjConfig) []*swarm.ConfigReference {
	l.noteDecimalModes(service, "configs")
	out := []*swarm.ConfigReference{}
	for _, r := range lastOfEach(l, list, func(r types.ServiceConfigObjConfig) string { return r.Source }) {
		o, there := l.project.Configs[r.Source]
		if !there {
			l.errorAbout([]string{"services", service, "configs"},
				"config %s is not defined: add it to the top-level configs", r.Source)
			continue
		}
		out = append(out, &swarm.ConfigReference{
			ConfigName: l.objectName(r.Source, types.FileObjectConfig(o)),
			File:       (*swarm.ConfigReferenceFileTarget)(fileTarget(types.FileReferenceConfig(r))),
		})
	}
	sort.SliceStable(out, func(i, j int) bool { return out[i].ConfigName < out[j].ConfigName })
	return out
}
