package engine

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/containerd/platforms"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/volume/mounts"
	"github.com/moby/sys/signal"
)

const (
	useDocker  = "use a node with Docker"
	useNetwork = "use an attachable network of the swarm"
)

// refusals are the fields of Docker's requests that the engine does not honour, by their names in Go. except lists the
// values that are accepted beside the empty one; what and instead are the arguments of refuse. TestFields lists all
// other fields.
var refusals = []struct{ fields, except, what, instead string }{
	{"Privileged", "", "privileged containers", useDocker},
	{"DeviceCgroupRules", "", "rules for devices", "name each device with --device"},
	{"PidMode", "", "namespaces shared with others", "leave out --pid"},
	{"IpcMode", "private shareable", "namespaces shared with others", "leave out --ipc"},
	{"UTSMode", "", "namespaces shared with others", "use --hostname in place of --uts"},
	{"CgroupnsMode", "private", "namespaces shared with others", "leave out --cgroupns"},
	{"UsernsMode", "host", "choice of user namespaces", "leave out --userns"},
	{"Cgroup CgroupParent", "", "choice of control groups", useDocker},
	{"CpusetCpus CpusetMems CPURealtimePeriod CPURealtimeRuntime", "", "choice of processors or their scheduler",
		"use --cpus"},
	{"BlkioWeight BlkioWeightDevice BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps " +
		"StorageOpt", "", "limits of disks", useDocker},
	{"MemorySwap MemorySwappiness KernelMemory KernelMemoryTCP", "-1", "limits of swap space or the kernel's memory",
		"use --memory alone"},
	{"OomKillDisable", "", "containers that outlive a lack of memory", "leave out --oom-kill-disable"},
	{"CPUCount CPUPercent IOMaximumIOps IOMaximumBandwidth Isolation", "default", "options of Windows",
		"leave them out"},
	{"PortBindings PublishAllPorts", "", "published ports", "leave out -p with --network host, or " + useNetwork},
	{"Links Aliases IPAMConfig DriverOpts", "", "names, addresses or options in its networks", useNetwork},
	{"MacAddress", "", "choice of hardware addresses", useDocker},
	{"Annotations", "", "annotations", "use labels"},
	{"VolumesFrom", "", "volumes from other containers", "name each volume with --mount"},
	{"VolumeDriver", "local", "volume drivers", "mount the file system yourself, and use a bind mount"},
	{"Propagation", "private rprivate slave rslave", "mounts that propagate to the machine",
		"use rslave, or " + useDocker},
	{"ImageOptions", "", "mounts of images", "use a volume"},
}

// refuse returns the error for something that the engine does not have.
func refuse(what, instead string) error {
	return errdefs.NotImplemented(fmt.Errorf("the built-in container engine has no %s: %s", what, instead))
}

// isSet reports whether a field asks for something. The docker command sends empty lists, and pointers to false.
func isSet(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Map, reflect.Slice:
		return v.Len() > 0
	case reflect.Pointer:
		return !v.IsNil() && (v.Elem().CanInt() || isSet(v.Elem()))
	}
	return v.IsValid() && !v.IsZero()
}

// checkFields applies the refusals to structs. A pointer to one may be nil.
func checkFields(structs ...any) error {
	for _, s := range structs {
		v := reflect.Indirect(reflect.ValueOf(s))
		if !v.IsValid() {
			continue
		}
		for _, r := range refusals {
			for name := range strings.FieldsSeq(r.fields) {
				f := v.FieldByName(name)
				if isSet(f) && !slices.Contains(strings.Fields(r.except), fmt.Sprint(reflect.Indirect(f))) {
					return refuse(r.what+" ("+name+")", r.instead)
				}
			}
		}
	}
	return nil
}

// checkRequest rejects what this engine cannot do, by name.
func (cr *creator) checkRequest(cfg *container.Config, host *container.HostConfig) error {
	mode := host.NetworkMode
	needsBridge := !mode.IsNone() && !mode.IsHost() && !mode.IsContainer()
	if needsBridge && !cfg.NetworkDisabled {
		what := "bridge networks"
		if mode.IsUserDefined() {
			what = fmt.Sprintf("network %q, and no bridge networks", mode)
		}
		return refuse(what, "use --network host, or an attachable network of the swarm")
	}
	if err := checkDevices(host); err != nil {
		return err
	}
	all := []any{cfg, host}
	for _, m := range host.Mounts {
		all = append(all, m, m.BindOptions)
	}
	for _, b := range host.Binds {
		m, err := mounts.NewLinuxParser().ParseMountRaw(b, "local")
		if err != nil {
			return errdefs.InvalidParameter(err)
		}
		all = append(all, mount.BindOptions{Propagation: m.Propagation})
	}
	if err := cmp.Or(checkFields(all...), checkSecurity(host.SecurityOpt), checkLog(host.LogConfig)); err != nil {
		return err
	}
	if cfg.StopSignal != "" {
		if _, err := signal.ParseSignal(cfg.StopSignal); err != nil {
			return errdefs.InvalidParameter(err)
		}
	}
	if err := cmp.Or(checkHosts(host.ExtraHosts), checkRestart(host.RestartPolicy, host.AutoRemove)); err != nil {
		return errdefs.InvalidParameter(err)
	}
	return checkLimits(host.Resources)
}

// checkSecurity refuses security options, except those that the engine honours or that switch off what it lacks.
func checkSecurity(options []string) error {
	for _, o := range options {
		key, value := o, ""
		if i := strings.IndexAny(o, "=:"); i >= 0 {
			key, value = o[:i], o[i+1:]
		}
		off := []string{"apparmor=unconfined", "label=disable", "disable=", "writable-cgroups=false"}
		if key != "seccomp" && key != "no-new-privileges" && !slices.Contains(off, key+"="+value) {
			return refuse("security option "+o, "there are seccomp and no-new-privileges; for others "+useDocker)
		}
	}
	return nil
}

func checkRestart(p container.RestartPolicy, autoRemove bool) error {
	if autoRemove && !p.IsNone() {
		return errors.New("a container that is removed at its end cannot have a restart policy")
	}
	return container.ValidateRestartPolicy(p)
}

// checkBody checks what a request has beside the configuration of a container: networks, a platform, the options of an
// exec, or those of a volume. A body that cannot be read is left to the route's handler.
func checkBody(path string, r *http.Request, store *imageStore) error {
	peek := func(v any) bool {
		var seen bytes.Buffer
		err := json.NewDecoder(io.TeeReader(r.Body, &seen)).Decode(v)
		r.Body = io.NopCloser(io.MultiReader(&seen, r.Body))
		return err == nil
	}
	var exec container.ExecOptions
	if strings.HasSuffix(path, "/exec") && peek(&exec) {
		return checkFields(exec)
	}
	var newVolume volume.CreateOptions
	if path == "/volumes/create" && peek(&newVolume) && newVolume.ClusterVolumeSpec != nil {
		return refuse("cluster volumes (ClusterVolumeSpec)", "send the request to a manager's socket")
	}
	var req container.CreateRequest
	if path != "/containers/create" || !peek(&req) || req.Config == nil {
		return nil
	}
	if n := req.NetworkingConfig; n != nil {
		for _, endpoint := range n.EndpointsConfig {
			if len(n.EndpointsConfig) > 1 {
				return refuse("containers in several networks", "use attachable networks of the swarm")
			}
			if err := checkFields(endpoint); err != nil {
				return err
			}
		}
	}
	wanted, err := platformOf(r)
	image, missing := store.Get(req.Image)
	if wanted == nil || missing != nil {
		return err
	}
	if image.Config.Architecture != "" && !platforms.Only(*wanted).Match(image.Config.Platform) {
		return errdefs.NotFound(fmt.Errorf("image with reference %s was found but its platform (%s) does not match "+
			"the specified platform (%s)", req.Image, platforms.Format(image.Config.Platform),
			platforms.Format(*wanted)))
	}
	return err
}
