package compose

import (
	"bytes"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

// Corrections are the settings that Compose gives a service's containers, but `docker stack deploy` does
// not. They are kept out of the spec, so that a deploy can leave them out instead of replacing running tasks.
type Corrections struct {
	// NoEntrypoint is set for `entrypoint: []` and `entrypoint: ""`.
	NoEntrypoint bool
	// Executable has the targets of secrets and configs whose files are executable, and that have no mode.
	Executable []string
	// LargeShm is set for `ipc: host`, which projects write to get more than 64 MB in /dev/shm.
	LargeShm bool
	// Labels are the service's labels for memswap_limit and mem_swappiness. Apply does not set them.
	Labels map[string]string
}

// Apply corrects a container's spec.
func (c Corrections) Apply(to *swarm.ContainerSpec) {
	if c.NoEntrypoint {
		to.Command = []string{""} // an empty list would mean the image's
	}
	hasShm := slices.ContainsFunc(to.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == shm })
	if c.LargeShm && !hasShm { // without a size it may take half of the memory, as the node's own may
		to.Mounts = append(to.Mounts,
			mount.Mount{Type: mount.TypeTmpfs, Target: shm, TmpfsOptions: &mount.TmpfsOptions{Mode: 0o1777}})
	}
	for _, r := range to.Secrets {
		if slices.Contains(c.Executable, r.File.Name) {
			r.File.Mode |= 0o111
		}
	}
	for _, r := range to.Configs {
		if slices.Contains(c.Executable, r.File.Name) {
			r.File.Mode |= 0o111
		}
	}
}

func (l *load) corrections(s *types.ServiceConfig) Corrections {
	c := Corrections{NoEntrypoint: s.Entrypoint != nil && len(s.Entrypoint) == 0}
	c.LargeShm = s.Ipc == "host" && s.ShmSize == 0
	add := func(r types.FileReferenceConfig, file string) {
		// A pipe can be read only once.
		if info, err := os.Stat(file); err == nil && r.Mode == nil && info.Mode().IsRegular() {
			if data, _ := readLimited(file, maxConfig); l.Machine.Executable(info.Mode(), data) {
				c.Executable = append(c.Executable, fileTarget(r).Name)
			}
		}
	}
	for _, r := range s.Secrets {
		add(types.FileReferenceConfig(r), l.project.Secrets[r.Source].File)
	}
	for _, r := range s.Configs {
		add(types.FileReferenceConfig(r), l.project.Configs[r.Source].File)
	}
	return c
}

// Executable reports whether a file of this machine is meant to be executed. Windows has no modes that would say so.
func (m Machine) Executable(mode os.FileMode, data []byte) bool {
	if m.System == "windows" {
		return bytes.HasPrefix(data, []byte("#!")) || bytes.HasPrefix(data, []byte("\x7fELF"))
	}
	return mode&0o100 != 0
}

// aliases returns a service's container_name, and the names that the links of other services give it.
func (l *load) aliases(name string, s *types.ServiceConfig) []string {
	all := []string{s.ContainerName}
	for _, o := range l.project.Services {
		for _, link := range o.Links {
			if to, alias, _ := strings.Cut(link, ":"); to == name {
				all = append(all, alias)
			}
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(alias string) bool {
		_, taken := l.project.Services[alias]
		if taken && alias != name {
			l.noteUnmet([]string{"services", name},
				"its second name %s has no effect, because a service has that name", alias)
		}
		return alias == "" || taken
	})
}

// action matches the beginning of a template's action, up to the name of a placeholder of the swarm if it has one.
var action = lazyregexp.New(`\{\{([^{}]*?\.(Service|Node|Task)\b)?`)

// literalBraces escapes {{ in variables whose values are no templates of the swarm, except before its placeholders.
func literalBraces(env []string) []string {
	for i, variable := range env {
		if _, err := (state.Placeholders{}).Expand(variable); err == nil {
			continue
		}
		const escaped = `{{"{{"}}`
		// A text that escapes braces is a template, which only lacks a label here.
		if name, value, ok := strings.Cut(variable, "="); ok && !strings.Contains(value, escaped) &&
			!strings.Contains(value, ".Service.Labels") {
			env[i] = name + "=" + action.ReplaceAllStringFunc(value, func(text string) string {
				if text == "{{" {
					return escaped
				}
				return text
			})
		}
	}
	return env
}
