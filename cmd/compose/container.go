package compose

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

func (l *load) container(name, image string, s *types.ServiceConfig) *swarm.ContainerSpec {
	at := func(key string) []string { return []string{"services", name, key} }
	health, err := healthcheck(s.HealthCheck)
	if err != nil {
		l.errorAbout(at("healthcheck"), "%w", err)
	}
	privileges, err := l.privileges(name, s.SecurityOpt)
	if err != nil {
		l.errorAbout(at("security_opt"), "%w", err)
	}
	capAdd, capDrop := opts.EffectiveCapAddCapDrop(s.CapAdd, s.CapDrop)
	return &swarm.ContainerSpec{
		Image:           image,
		Command:         s.Entrypoint,
		Args:            s.Command,
		Hostname:        s.Hostname,
		Hosts:           l.hostLines(name, s.ExtraHosts),
		DNSConfig:       dns(s),
		Healthcheck:     health,
		Env:             literalBraces(environment(s.Environment)),
		Labels:          containerLabels(l, name, s),
		Dir:             s.WorkingDir,
		User:            s.User,
		Groups:          s.GroupAdd,
		Mounts:          l.mounts(name, s),
		StopGracePeriod: duration(s.StopGracePeriod),
		StopSignal:      s.StopSignal,
		TTY:             s.Tty,
		OpenStdin:       s.StdinOpen,
		Secrets:         l.secretReferences(name, s.Secrets),
		Configs:         l.configReferences(name, s.Configs),
		ReadOnly:        s.ReadOnly,
		Privileges:      privileges,
		Isolation:       container.Isolation(s.Isolation),
		Init:            s.Init,
		Sysctls:         s.Sysctls,
		CapabilityAdd:   capAdd,
		CapabilityDrop:  capDrop,
		Ulimits:         ulimits(s.Ulimits),
		OomScoreAdj:     s.OomScoreAdj,
	}
}

// environment returns the variables, sorted. A variable without a value removes that of the image.
func environment(env types.MappingWithEquals) []string {
	var out []string
	for name, value := range env {
		if value != nil {
			name += "=" + *value
		}
		out = append(out, name)
	}
	slices.Sort(out)
	return out
}

// hostLines returns lines of /etc/hosts, "ADDRESS NAME", in the order of the file if it has a list.
func (l *load) hostLines(service string, all types.HostsList) []string {
	out := []string{}
	add := func(name string, addresses ...string) {
		for _, ip := range addresses {
			out = append(out, strings.Trim(ip, "[]")+" "+name)
		}
	}
	if list, ok := l.hosts[service]; ok {
		for _, text := range list {
			if i := strings.IndexAny(text, "=:"); i > 0 {
				add(text[:i], text[i+1:])
			}
		}
		return out
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		add(name, all[name]...)
	}
	return out
}

func dns(s *types.ServiceConfig) *swarm.DNSConfig {
	if s.DNS == nil && s.DNSSearch == nil && s.DNSOpts == nil {
		return nil
	}
	return &swarm.DNSConfig{Nameservers: s.DNS, Search: s.DNSSearch, Options: s.DNSOpts}
}

func healthcheck(h *types.HealthCheckConfig) (*container.HealthConfig, error) {
	switch {
	case h == nil:
		return nil, nil
	case h.Disable: // even if another file has a test
		return &container.HealthConfig{Test: []string{"NONE"}}, nil
	case len(h.Test) > 0 && !slices.Contains([]string{"NONE", "CMD", "CMD-SHELL"}, h.Test[0]):
		return nil, fmt.Errorf("healthcheck: a test that is a list must begin with CMD, CMD-SHELL or NONE, not "+
			"with %q", h.Test[0])
	}
	out := &container.HealthConfig{Test: h.Test}
	for _, d := range []struct {
		to   *time.Duration
		from *types.Duration
	}{{&out.Interval, h.Interval}, {&out.Timeout, h.Timeout}, {&out.StartPeriod, h.StartPeriod},
		{&out.StartInterval, h.StartInterval}} {
		if d.from != nil {
			*d.to = time.Duration(*d.from)
		}
	}
	if h.Retries != nil {
		out.Retries = int(*h.Retries)
	}
	return out, nil
}

func ulimits(list map[string]*types.UlimitsConfig) []*container.Ulimit {
	out := []*container.Ulimit{}
	for _, name := range slices.Sorted(maps.Keys(list)) {
		u := list[name]
		one := &container.Ulimit{Name: name, Soft: int64(u.Soft), Hard: int64(u.Hard)}
		if u.Single != 0 {
			one.Soft, one.Hard = int64(u.Single), int64(u.Single)
		}
		out = append(out, one)
	}
	return out
}

const maxProfile = 1 << 20

// privileges parses security_opt, with ":" or "=" between name and value. The result is never nil, because Docker never
// sends nil.
func (l *load) privileges(service string, list []string) (*swarm.Privileges, error) {
	out := &swarm.Privileges{}
	for _, option := range list {
		i := strings.IndexAny(option, ":=")
		name, value := option, ""
		if i >= 0 {
			name, value = option[:i], option[i+1:]
		}
		switch name {
		case "no-new-privileges":
			on, err := strconv.ParseBool(cmp.Or(value, "true"))
			if err != nil {
				return out, fmt.Errorf("security_opt: %s: write true or false", option)
			}
			out.NoNewPrivileges = on
		case "seccomp":
			var err error
			if out.Seccomp, err = l.seccomp(value); err != nil {
				return out, fmt.Errorf("security_opt: seccomp: %w", err)
			}
		case "apparmor":
			switch value {
			case "docker-default": // the engine's default
			case "unconfined":
				out.AppArmor = &swarm.AppArmorOpts{Mode: swarm.AppArmorModeDisabled}
			default:
				return out, fmt.Errorf("security_opt: %s: a swarm supports only unconfined and docker-default", option)
			}
		case "label":
			if err := selinux(out, value); err != nil {
				return out, err
			}
		case "systempaths", "writable-cgroups":
			l.noteUnmet([]string{"services", service, "security_opt"},
				"security_opt: %s has no effect in a swarm: the containers run without this permission", option)
		default:
			return out, fmt.Errorf("security_opt: %s is unknown: write no-new-privileges, seccomp, apparmor or label",
				option)
		}
	}
	return out, nil
}

// absoluteProfiles makes the paths of seccomp profiles absolute, starting from the Compose file's directory, as
// compose-go does for other files.
func (l *load) absoluteProfiles(service map[string]any) {
	list, _ := service["security_opt"].([]any)
	for i, one := range list {
		option, _ := one.(string)
		file, ok := strings.CutPrefix(option, "seccomp")
		file = strings.TrimLeft(file, ":=")
		if ok && file != "" && isRelativeProfile(file) {
			list[i] = "seccomp=" + filepath.Join(l.dir, file)
		}
	}
}

var seccompWords = []string{"unconfined", "builtin"}

// isRelativeProfile reports whether the value of a seccomp option is the relative path of a file.
func isRelativeProfile(value string) bool {
	return !slices.Contains(seccompWords, value) && !filepath.IsAbs(value)
}

// seccomp returns the options for a profile, which is "unconfined", "builtin" or the path of a file.
func (l *load) seccomp(value string) (*swarm.SeccompOpts, error) {
	switch value {
	case "unconfined":
		return &swarm.SeccompOpts{Mode: swarm.SeccompModeUnconfined}, nil
	case "builtin":
		return &swarm.SeccompOpts{Mode: swarm.SeccompModeDefault}, nil
	}
	if l.Sealed {
		return nil, errSealed
	}
	profile, err := readLimited(value, maxProfile)
	return &swarm.SeccompOpts{Mode: swarm.SeccompModeCustom, Profile: profile}, err
}

func selinux(p *swarm.Privileges, value string) error {
	p.SELinuxContext = cmp.Or(p.SELinuxContext, &swarm.SELinuxContext{})
	c := p.SELinuxContext
	if value == "disable" {
		c.Disable = true
		return nil
	}
	kind, v, _ := strings.Cut(value, ":")
	field, ok := map[string]*string{"user": &c.User, "role": &c.Role, "type": &c.Type, "level": &c.Level}[kind]
	if !ok {
		return fmt.Errorf("security_opt: label %q: write disable, user, role, type or level", value)
	}
	*field = v
	return nil
}

const shm = "/dev/shm"

// mounts are the service's volumes, and the mounts for tmpfs and shm_size.
func (l *load) mounts(name string, s *types.ServiceConfig) []mount.Mount {
	out := make([]mount.Mount, 0, len(s.Volumes))
	taken := map[string]bool{}
	for _, v := range s.Volumes {
		m, err := l.mount(v)
		m.Target += l.sources.trailingSlash(name, v.Target)
		if err == nil {
			err = l.addBind(name, v, m)
		}
		if err != nil {
			l.errorAbout([]string{"services", name, "volumes"}, "volume %s: %w", v.Target, err)
			continue
		}
		taken[v.Target] = true
		out = append(out, m)
	}
	for _, text := range s.Tmpfs {
		m, err := tmpfs(text)
		if err != nil {
			l.errorAbout([]string{"services", name, "tmpfs"}, "tmpfs %s: %w", text, err)
			continue
		}
		taken[m.Target] = true
		out = append(out, m)
	}
	if s.ShmSize > 0 && !taken[shm] {
		out = append(out, mount.Mount{
			Type:         mount.TypeTmpfs,
			Target:       shm,
			TmpfsOptions: &mount.TmpfsOptions{SizeBytes: int64(s.ShmSize), Mode: 0o1777},
		})
	}
	return out
}
