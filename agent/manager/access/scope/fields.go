package scope

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// The fields of a service's spec. The paths of its container begin with "Container".
const (
	// freeFields affect only the service's own tasks. validate refuses the sysctls of the whole machine.
	freeFields = `
		Mode.Replicated.Replicas Mode.Global Mode.GlobalJob
		Mode.ReplicatedJob.MaxConcurrent Mode.ReplicatedJob.TotalCompletions
		UpdateConfig.Parallelism UpdateConfig.Delay UpdateConfig.FailureAction UpdateConfig.Monitor
		UpdateConfig.MaxFailureRatio UpdateConfig.Order
		RollbackConfig.Parallelism RollbackConfig.Delay RollbackConfig.FailureAction RollbackConfig.Monitor
		RollbackConfig.MaxFailureRatio RollbackConfig.Order
		EndpointSpec.Mode EndpointSpec.Ports.Name EndpointSpec.Ports.TargetPort EndpointSpec.Ports.PublishMode
		TaskTemplate.ForceUpdate TaskTemplate.Runtime
		TaskTemplate.Resources.Limits.NanoCPUs TaskTemplate.Resources.Limits.MemoryBytes
		TaskTemplate.Resources.Limits.Pids
		TaskTemplate.Resources.Reservations.NanoCPUs TaskTemplate.Resources.Reservations.MemoryBytes
		TaskTemplate.RestartPolicy.Condition TaskTemplate.RestartPolicy.Delay TaskTemplate.RestartPolicy.MaxAttempts
		TaskTemplate.RestartPolicy.Window
		TaskTemplate.Placement.Constraints TaskTemplate.Placement.Preferences.Spread.SpreadDescriptor
		TaskTemplate.Placement.MaxReplicas TaskTemplate.Placement.Platforms.Architecture
		TaskTemplate.Placement.Platforms.OS
		Container.Command Container.Args Container.Hostname Container.Env Container.Dir Container.User Container.Groups
		Container.Init Container.StopSignal Container.TTY Container.OpenStdin Container.ReadOnly
		Container.StopGracePeriod Container.Isolation Container.Sysctls Container.CapabilityDrop
		Container.Privileges.NoNewPrivileges
		Container.Healthcheck.Test Container.Healthcheck.Interval Container.Healthcheck.Timeout
		Container.Healthcheck.StartPeriod Container.Healthcheck.StartInterval Container.Healthcheck.Retries
		Container.DNSConfig.Nameservers Container.DNSConfig.Search Container.DNSConfig.Options
		Container.Secrets.File.Name Container.Secrets.File.UID Container.Secrets.File.GID Container.Secrets.File.Mode
		Container.Configs.File.Name Container.Configs.File.UID Container.Configs.File.GID Container.Configs.File.Mode
		Container.Mounts.Target Container.Mounts.Consistency Container.Mounts.VolumeOptions.NoCopy
		Container.Mounts.TmpfsOptions.SizeBytes Container.Mounts.TmpfsOptions.Mode
		Container.Ulimits.Soft Container.Ulimits.Hard`

	// checkedFields are free with some values. Package control checks the image.
	checkedFields = `
		Annotations.Name Annotations.Labels EndpointSpec.Ports.Protocol EndpointSpec.Ports.PublishedPort
		TaskTemplate.Networks.Target TaskTemplate.Networks.Aliases
		TaskTemplate.LogDriver.Name TaskTemplate.LogDriver.Options
		Container.Image Container.Labels Container.CapabilityAdd Container.Ulimits.Name Container.OomScoreAdj
		Container.Hosts
		Container.Privileges.Seccomp.Mode Container.Privileges.AppArmor.Mode
		Container.Secrets.SecretID Container.Secrets.SecretName Container.Configs.ConfigID Container.Configs.ConfigName
		Container.Mounts.Type Container.Mounts.Source Container.Mounts.ReadOnly Container.Mounts.ClusterOptions
		Container.Mounts.BindOptions.Propagation Container.Mounts.BindOptions.NonRecursive
		Container.Mounts.BindOptions.CreateMountpoint Container.Mounts.BindOptions.ReadOnlyNonRecursive
		Container.Mounts.BindOptions.ReadOnlyForceRecursive
		Container.Mounts.VolumeOptions.Labels Container.Mounts.VolumeOptions.Subpath
		Container.Mounts.VolumeOptions.DriverConfig.Name Container.Mounts.VolumeOptions.DriverConfig.Options
		Container.Mounts.TmpfsOptions.Options`
)

// adminFields need an admin with any value, and so do the fields below them. Each has its Compose key, if there is one.
var adminFields = map[string]string{
	"Networks":                                             "networks",
	"TaskTemplate.Networks.DriverOpts":                     "networks",
	"TaskTemplate.PluginSpec":                              "",
	"TaskTemplate.NetworkAttachmentSpec":                   "",
	"TaskTemplate.Resources.Reservations.GenericResources": "deploy.resources.reservations",
	"Container.Privileges.CredentialSpec":                  "credential_spec",
	"Container.Privileges.SELinuxContext":                  "security_opt",
	"Container.Privileges.Seccomp.Profile":                 "security_opt",
	"Container.Configs.Runtime":                            "configs",
	"Container.Mounts.ImageOptions":                        "volumes",
}

var allowedFields = sync.OnceValue(func() map[string]bool {
	all := map[string]bool{}
	for path := range strings.FieldsSeq(freeFields + checkedFields) {
		all[path] = true
	}
	return all
})

// fieldPath returns the path of a struct's field.
func fieldPath(parent, name string) string {
	if name == "ContainerSpec" {
		return "Container"
	}
	return strings.TrimPrefix(parent+"."+name, ".")
}

// eachUnlisted calls found for each field below v that has a value, and is not allowed.
func eachUnlisted(path string, v reflect.Value, found func(path string, value any)) {
	if v.IsZero() || allowedFields()[path] {
		return
	}
	_, forAdmins := adminFields[path]
	switch kind := v.Kind(); {
	case (kind == reflect.Slice || kind == reflect.Map) && v.Len() == 0:
	case forAdmins:
		found(path, v.Interface())
	case kind == reflect.Pointer:
		eachUnlisted(path, v.Elem(), found)
	case kind == reflect.Slice:
		for i := range v.Len() {
			eachUnlisted(path, v.Index(i), found)
		}
	case kind == reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				eachUnlisted(fieldPath(path, field.Name), v.Field(i), found)
			}
		}
	default:
		found(path, v.Interface())
	}
}

// The log drivers that keep the log with its container, and the options that name no file or address.
var (
	freeLogDrivers = []string{"", "json-file", "local", "none"}
	freeLogOptions = strings.Fields("max-size max-file compress tag labels labels-regex env env-regex mode " +
		"max-buffer-size")
)

// fieldUses returns the fields that are not allowed, and the log driver.
func fieldUses(s *swarm.ServiceSpec) (uses []use) {
	eachUnlisted("", reflect.ValueOf(*s), func(path string, value any) {
		name := path[strings.LastIndexByte(path, '.')+1:]
		uses = append(uses, privilege(adminFields[path], "", "the setting "+name, []any{path, value}))
	})
	driver := pointer.Value(s.TaskTemplate.LogDriver)
	if !slices.Contains(freeLogDrivers, driver.Name) {
		return append(uses, privilege("logging", "", "the log driver "+driver.Name, driver))
	}
	for _, name := range slices.Sorted(maps.Keys(driver.Options)) {
		if !slices.Contains(freeLogOptions, name) {
			uses = append(uses, privilege("logging.options", name, "the log option "+name, driver))
		}
	}
	return uses
}

var (
	// defaultCapabilities are those that a container has on every engine. Adding one undoes `cap_drop: [ALL]`.
	defaultCapabilities = strings.Fields("CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID " +
		"SETPCAP SETUID SYS_CHROOT")
	// freeUlimits are the ulimits that a deployer may set. It omits those that give a process priority over others.
	freeUlimits = strings.Fields("as core cpu data fsize locks memlock msgqueue nofile nproc rss sigpending stack")
	// freeTmpfsOption matches the tmpfs options that a deployer may set. It omits dev, which makes device files work.
	freeTmpfsOption = lazyregexp.New(
		`^((no)?(exec|suid|atime|diratime|relatime|strictatime)|nodev|a?sync|size|[ug]id|nr_inodes|nr_blocks)$`)
)

// kernelUses returns what a container gets from the kernel beyond the defaults.
func kernelUses(c *swarm.ContainerSpec) (uses []use) {
	for _, written := range c.CapabilityAdd {
		name := strings.TrimPrefix(strings.ToUpper(written), "CAP_")
		if !slices.Contains(defaultCapabilities, name) {
			uses = append(uses, privilege("cap_add", name, "the capability "+name, nil))
		}
	}
	for _, limit := range c.Ulimits {
		if name := pointer.Value(limit).Name; !slices.Contains(freeUlimits, name) {
			uses = append(uses, privilege("ulimits", name, "the ulimit "+name, limit))
		}
	}
	if c.OomScoreAdj < 0 {
		uses = append(uses, privilege("oom_score_adj", "", "a negative OOM score", c.OomScoreAdj))
	}
	p := pointer.Value(c.Privileges)
	if mode := pointer.Value(p.Seccomp).Mode; mode != "" && mode != swarm.SeccompModeDefault {
		uses = append(uses, privilege("security_opt", "seccomp", "the seccomp mode "+string(mode), nil))
	}
	if mode := pointer.Value(p.AppArmor).Mode; mode != "" && mode != swarm.AppArmorModeDefault {
		uses = append(uses, privilege("security_opt", "apparmor", "the AppArmor mode "+string(mode), nil))
	}
	return uses
}
