package validate

import (
	"cmp"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

const minInterval = time.Millisecond

// volumeName matches the names that engines accept for volumes of their own driver.
var volumeName = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)

// validateContainer checks a container's spec. labels are its service's.
func validateContainer(c *swarm.ContainerSpec, labels map[string]string) error {
	if err := validateTemplates(c, labels); err != nil {
		return err
	}
	if c.Image == "" {
		return apierr.Invalid("ContainerSpec: image reference must be provided")
	}
	if _, err := reference.ParseAnyReference(c.Image); err != nil {
		return apierr.Invalid("ContainerSpec: %q is not a valid repository/tag", c.Image)
	}
	if err := validateMounts(c.Mounts); err != nil {
		return err
	}
	if err := validateReferences(c); err != nil {
		return err
	}
	if c.StopGracePeriod != nil && *c.StopGracePeriod < 0 {
		return apierr.Invalid("ContainerSpec: stop-grace-period cannot be negative")
	}
	if err := validatePrivileges(c.Privileges); err != nil {
		return err
	}
	if err := validateKernel(c); err != nil {
		return err
	}
	if d := c.DNSConfig; d != nil {
		for _, s := range d.Nameservers {
			if !IsAddr(s) {
				return apierr.Invalid("ContainerSpec: name server %q is not an IP address", s)
			}
		}
	}
	return validateHealth(c.Healthcheck)
}

// IsAddr reports whether clients can parse a text as an IP address. The clients of Docker 29 reject a whole list if one
// address in it is invalid.
func IsAddr(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil
}

// validateTemplates expands the templates for an example task, as Swarm does.
func validateTemplates(c *swarm.ContainerSpec, labels map[string]string) error {
	some := state.NewPlaceholders(
		&state.Task{ID: "taskid", ServiceID: "serviceid", ServiceName: "servicename", NodeID: "nodeid", Slot: 1},
		labels,
		"nodehostname",
		swarm.Platform{Architecture: "architecture", OS: "os"},
	)
	expanded := *c
	if err := some.ExpandContainer(&expanded); err != nil {
		return apierr.Invalid("ContainerSpec: invalid %w", err)
	}
	return nil
}

// mountDefaults fills in Swarm's defaults, and drops empty options of other mount types. It does not change the
// caller's mounts.
func mountDefaults(in []mount.Mount) []mount.Mount {
	out := slices.Clone(in)
	for i := range out {
		m := &out[i]
		m.Type = cmp.Or(Lowercase(m.Type), mount.TypeBind)
		if b := m.BindOptions; b != nil && b.Propagation != Lowercase(b.Propagation) {
			o := *b
			o.Propagation = Lowercase(b.Propagation)
			m.BindOptions = &o
		}
		if m.Type != mount.TypeBind && m.BindOptions != nil && *m.BindOptions == (mount.BindOptions{}) {
			m.BindOptions = nil
		}
		if m.Type != mount.TypeVolume && m.VolumeOptions != nil &&
			state.SameJSON(m.VolumeOptions, mount.VolumeOptions{}) {
			m.VolumeOptions = nil
		}
		if m.Type != mount.TypeTmpfs && m.TmpfsOptions != nil && state.SameJSON(m.TmpfsOptions, mount.TmpfsOptions{}) {
			m.TmpfsOptions = nil
		}
	}
	return out
}

func validateMounts(mounts []mount.Mount) error {
	targets := map[string]bool{}
	for _, m := range mounts {
		if targets[m.Target] {
			return apierr.Invalid("ContainerSpec: duplicate mount point: %s", m.Target)
		}
		targets[m.Target] = true
	}
	for _, m := range mounts {
		if err := validateMount(m); err != nil {
			return err
		}
	}
	return nil
}

// validateMount returns the errors of Docker's engine, which would reject each task.
func validateMount(m mount.Mount) error {
	if relative(m.Target) {
		return apierr.Invalid("invalid mount target, must be an absolute path: %s", m.Target)
	}
	switch m.Type {
	case mount.TypeBind:
		if relative(m.Source) {
			return apierr.Invalid("invalid bind mount source, must be an absolute path: %s", m.Source)
		}
	case mount.TypeVolume:
		if path.IsAbs(m.Source) {
			return apierr.Invalid("invalid volume mount source, must not be an absolute path: %s", m.Source)
		}
		if m.Source == "" && m.ReadOnly {
			return apierr.Invalid("invalid mount config for type %q: must not set ReadOnly mode when using anonymous "+
				"volumes", m.Type)
		}
		if err := checkVolumeName(m); err != nil {
			return err
		}
	case mount.TypeTmpfs:
		if m.Source != "" {
			return apierr.Invalid("invalid tmpfs source, source must be empty")
		}
		if err := validateTmpfs(m.TmpfsOptions); err != nil {
			return err
		}
	case mount.TypeCluster:
		switch name := strings.TrimPrefix(m.Source, state.GroupPrefix); {
		case name == "":
			return apierr.Invalid("invalid cluster volume mount source, source must not be empty: name a volume, or " +
				"group:NAME")
		case strings.Contains(name, "{{"):
			return apierr.Invalid("invalid cluster volume mount source %q: placeholders are not allowed; tasks that "+
				"need a volume each share a group (group:NAME)", m.Source)
		}
	case mount.TypeImage:
		return apierr.NotSupported("mounts of type image are not supported in services: use an image that has the " +
			"files, or a volume")
	default:
		return apierr.Invalid("invalid MountType: %q", m.Type)
	}
	for _, o := range []struct {
		name   string
		given  bool
		wanted mount.Type
	}{
		{"BindOptions", m.BindOptions != nil, mount.TypeBind},
		{"VolumeOptions", m.VolumeOptions != nil, mount.TypeVolume},
		{"TmpfsOptions", m.TmpfsOptions != nil, mount.TypeTmpfs},
		{"ImageOptions", m.ImageOptions != nil, mount.TypeImage},
		{"ClusterOptions", m.ClusterOptions != nil, mount.TypeCluster},
	} {
		if o.given && o.wanted != m.Type {
			return apierr.Invalid("invalid mount config for type %q: field %s must not be specified", m.Type, o.name)
		}
	}
	if b := m.BindOptions; b != nil && b.Propagation != "" && !slices.Contains(mount.Propagations, b.Propagation) {
		return apierr.Invalid("invalid MountPropagation: %q", b.Propagation)
	}
	return nil
}

// tmpfsOptions are the options that engines know besides size and mode, and whether each has a value.
var tmpfsOptions = map[string]bool{
	"exec": false, "noexec": false, "suid": false, "nosuid": false, "dev": false, "nodev": false,
	"sync": false, "async": false, "atime": false, "noatime": false, "diratime": false, "nodiratime": false,
	"relatime": false, "norelatime": false, "strictatime": false, "nostrictatime": false,
	"size": true, "uid": true, "gid": true, "nr_inodes": true, "nr_blocks": true, "mpol": true,
}

func validateTmpfs(o *mount.TmpfsOptions) error {
	if o == nil {
		return nil
	}
	for _, option := range o.Options {
		text := strings.Join(option, "=")
		valued, known := false, len(option) > 0
		if known {
			valued, known = tmpfsOptions[option[0]]
		}
		switch {
		case !known:
			return apierr.Invalid("invalid tmpfs option %q: valid options are mode, %s",
				text, strings.Join(slices.Sorted(maps.Keys(tmpfsOptions)), ", "))
		case valued && (len(option) != 2 || option[1] == ""):
			return apierr.Invalid("invalid tmpfs option %q: it needs a value", text)
		case !valued && len(option) != 1:
			return apierr.Invalid("invalid tmpfs option %q: it does not take a value", text)
		case strings.Contains(text, ","):
			return apierr.Invalid("invalid tmpfs option %q: write each option separately", text)
		}
	}
	return nil
}

// checkVolumeName rejects a name that every node would reject. Other drivers have their own rules, and templates are
// expanded later.
func checkVolumeName(m mount.Mount) error {
	if m.Source == "" || strings.Contains(m.Source, "{{") || hasOtherDriver(m) {
		return nil
	}
	if !volumeName.MatchString(m.Source) {
		return apierr.Invalid("invalid volume name %q: at least two of the characters a-z, A-Z, 0-9, _, . and -, a "+
			"letter or digit first. For a directory on the node use type=bind and an absolute path", m.Source)
	}
	return nil
}

// hasOtherDriver reports whether a mount names a volume driver other than local.
func hasOtherDriver(m mount.Mount) bool {
	if m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil {
		return false
	}
	name := m.VolumeOptions.DriverConfig.Name
	return name != "" && name != "local"
}

// relative reports whether a path is relative. A path that starts with a template may be absolute.
func relative(p string) bool { return !path.IsAbs(p) && !strings.HasPrefix(p, "{{") }

func validatePrivileges(p *swarm.Privileges) error {
	if p == nil {
		return nil
	}
	if s := p.Seccomp; s != nil {
		switch s.Mode {
		case "", swarm.SeccompModeDefault, swarm.SeccompModeUnconfined, swarm.SeccompModeCustom:
		default:
			return apierr.Invalid("invalid seccomp mode: %q", s.Mode)
		}
		if custom := s.Mode == swarm.SeccompModeCustom; custom != (len(s.Profile) > 0) {
			return apierr.Invalid("a seccomp profile goes with seccomp mode %q, and no other", swarm.SeccompModeCustom)
		}
	}
	if a := p.AppArmor; a != nil {
		switch a.Mode {
		case "", swarm.AppArmorModeDefault, swarm.AppArmorModeDisabled:
		default:
			return apierr.Invalid("invalid AppArmor mode: %q", a.Mode)
		}
	}
	return nil
}

func validateHealth(h *container.HealthConfig) error {
	if h == nil {
		return nil
	}
	for _, d := range []struct {
		name  string
		value time.Duration
	}{
		{"Interval", h.Interval},
		{"Timeout", h.Timeout},
		{"StartPeriod", h.StartPeriod},
		{"StartInterval", h.StartInterval},
	} {
		if d.value != 0 && d.value < minInterval {
			return apierr.Invalid("ContainerSpec: %s in HealthConfig cannot be less than %s", d.name, minInterval)
		}
	}
	if h.Retries < 0 {
		return apierr.Invalid("ContainerSpec: Retries in HealthConfig cannot be negative")
	}
	return nil
}
