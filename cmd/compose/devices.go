package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
)

// nvidiaRuntime is the one value of the key runtime that has a meaning: the containers get GPUs.
const nvidiaRuntime = "nvidia"

// addDevices writes a service's devices and GPUs into its label, after those that the files give in the label itself.
func (l *load) addDevices(out *Service, s *types.ServiceConfig) {
	labels := out.Spec.Labels
	all, err := devices.ParseLabel(labels)
	if err != nil {
		return // validateService reports it
	}
	gpus := l.gpus(out.Key, s)
	listed := l.listedDevices(out, s)
	if len(gpus)+len(listed) == 0 {
		return
	}
	all = append(all, gpus...)
	for _, d := range listed {
		if !slices.Contains(all, d) {
			all = append(all, d)
			out.OptionalDevices = append(out.OptionalDevices, d.String())
		}
	}
	devices.Set(labels, all)
}

// listedDevices returns the entries of the key devices. Those that cannot work are no error, because earlier
// versions have deployed such files.
func (l *load) listedDevices(out *Service, s *types.ServiceConfig) (all []devices.Device) {
	at := []string{"services", out.Key, "devices"}
	runtime := cmp.Or(cmp.Or(s.Deploy, &types.DeployConfig{}).Labels[state.LabelRuntime], s.Labels[state.LabelRuntime])
	invalid := map[string]string{}
	for _, m := range s.Devices {
		d, err := deviceOf(m)
		if err != nil {
			invalid[fmt.Sprintf("the device %q", m.Source)] = "the entry is not valid: " + err.Error()
			continue
		}
		if runtime == state.GVisor {
			invalid[d.String()] = "devices has no effect in gVisor: remove the entry, or the label " +
				state.LabelRuntime
			continue
		}
		if !d.IsCDI() && !strings.Contains(d.Permissions, "w") {
			l.caution(at, "only Docker and Podman under root keep the containers from writing to %s", d.Path)
		}
		all = append(all, d)
	}
	if l.Adapt != nil && len(invalid) > 0 {
		out.InvalidDevices = invalid
		return all
	}
	for _, entry := range slices.Sorted(maps.Keys(invalid)) {
		l.noteAbout(at, "the containers run without %s, because %s", entry, invalid[entry])
	}
	return all
}

func deviceOf(m types.DeviceMapping) (devices.Device, error) {
	if strings.HasPrefix(m.Source, "/") {
		if m.Target != "" && strings.Trim(m.Target, "rwm") == "" { // as in /dev/a:rw
			m.Target, m.Permissions = "", m.Target
		}
		return devices.AtPath(m.Source, m.Target, m.Permissions)
	}
	if m.Target != "" && m.Target != m.Source { // a CDI name with a colon, as a GPU's partitions have
		m.Source += ":" + m.Target
	}
	return devices.Parse(m.Source)
}

// gpus returns what a service asks for with gpus, device reservations and NVIDIA's runtime.
func (l *load) gpus(name string, s *types.ServiceConfig) (all []devices.Device) {
	add := func(key string, requests []types.DeviceRequest) {
		at := append([]string{"services", name}, strings.Split(key, ".")...)
		for i, r := range requests {
			if r.Count == 0 && !l.hasCount(at, i) {
				r.Count = -1
			}
			found, err := requested(r)
			if err != nil {
				l.errorAbout(at, "%s: %w", key, err)
			}
			if len(r.Options) > 0 {
				l.noteAbout(at, "%s: options have no effect: the node's CDI spec decides what a device comes with", key)
			}
			all = append(all, found...)
		}
	}
	add("gpus", s.Gpus)
	if s.Deploy != nil && s.Deploy.Resources.Reservations != nil {
		add("deploy.resources.reservations.devices", s.Deploy.Resources.Reservations.Devices)
	}
	if s.Runtime == nvidiaRuntime && len(all) == 0 {
		add("runtime", visibleGPUs(s.Environment["NVIDIA_VISIBLE_DEVICES"]))
	}
	return all
}

// hasCount reports whether the files give a count in a request of the list at a path. The type does not tell 0 from no
// value, which means all.
func (l *load) hasCount(path []string, index int) bool {
	var value any = l.model
	for _, key := range path {
		mapping, _ := value.(map[string]any)
		value = mapping[key]
	}
	list, _ := value.([]any)
	if index >= len(list) {
		return false
	}
	request, _ := list[index].(map[string]any)
	return request["count"] != nil
}

// visibleGPUs returns the GPUs that NVIDIA's runtime would choose by its variable. Images for CUDA set that to "all".
func visibleGPUs(variable *string) []types.DeviceRequest {
	value := *cmp.Or(variable, new(devices.All))
	switch value {
	case "", "none", "void":
		return nil
	default:
		return []types.DeviceRequest{{Driver: nvidiaRuntime, IDs: strings.Split(value, ",")}}
	}
}

// gpuKinds has the CDI kind for each driver. Without a driver, Docker takes NVIDIA's.
var gpuKinds = map[string]string{"": devices.NVIDIA, "nvidia": devices.NVIDIA, "amd": "amd.com/gpu"}

// gpuCapabilities select NVIDIA's driver. A CDI device has them all.
var gpuCapabilities = strings.Fields("gpu nvidia compute compat32 graphics utility video display")

// requested returns the devices of one request.
func requested(r types.DeviceRequest) (all []devices.Device, _ error) {
	kind, known := gpuKinds[r.Driver]
	isOther := func(capability string) bool { return !slices.Contains(gpuCapabilities, capability) }
	var entries []string
	switch {
	case r.Driver == "cdi" && len(r.IDs) == 0:
		return nil, errors.New("the driver cdi needs device_ids, such as nvidia.com/gpu=all")
	case r.Driver != "cdi" && !known:
		return nil, fmt.Errorf("unknown driver %s: write nvidia, amd, or cdi with the names in device_ids", r.Driver)
	case r.Driver == "" && slices.ContainsFunc(r.Capabilities, isOther):
		return nil, fmt.Errorf("no driver has the capabilities %s: write `driver: cdi` with the names in "+
			"device_ids, or list the paths under devices", strings.Join(r.Capabilities, ", "))
	case len(r.IDs) > 0:
		for _, id := range r.IDs {
			id = strings.TrimSpace(id)
			if kind != "" && !strings.Contains(id, "=") {
				id = kind + "=" + id
			}
			entries = append(entries, id)
		}
	case r.Count < 0:
		entries = []string{kind + "=" + devices.All}
	case r.Count > 0:
		entries = []string{devices.Device{Kind: kind, Count: int(r.Count)}.String()}
	}
	for _, entry := range entries {
		d, err := devices.Parse(entry)
		if err != nil || !d.IsCDI() {
			return nil, fmt.Errorf("%q is not a CDI device, such as nvidia.com/gpu=0", entry)
		}
		all = append(all, d)
	}
	return all, nil
}
