package engine

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
)

// honoured are the fields that have their effect, or whose values the engine refuses one by one.
var honoured = map[string]string{
	"Config": "Hostname Domainname User Tty OpenStdin Env Cmd Healthcheck Image Volumes WorkingDir Entrypoint " +
		"NetworkDisabled Labels StopSignal StopTimeout Shell StdinOnce",
	"HostConfig": "Devices DeviceRequests " +
		"Binds LogConfig NetworkMode RestartPolicy AutoRemove ConsoleSize CapAdd CapDrop DNS DNSOptions " +
		"DNSSearch ExtraHosts GroupAdd OomScoreAdj ReadonlyRootfs SecurityOpt Tmpfs ShmSize Sysctls Runtime Mounts " +
		"MaskedPaths ReadonlyPaths Init Memory MemoryReservation NanoCPUs CPUPeriod CPUQuota PidsLimit Ulimits",
	"Mount":         "Type Source Target ReadOnly BindOptions VolumeOptions TmpfsOptions",
	"BindOptions":   "NonRecursive CreateMountpoint ReadOnlyNonRecursive ReadOnlyForceRecursive",
	"VolumeOptions": "NoCopy Labels Subpath DriverConfig",
	"Driver":        "Name Options",
	"TmpfsOptions":  "SizeBytes Mode Options",
	"ExecOptions":   "User Tty AttachStdin AttachStdout AttachStderr Env WorkingDir Cmd",
}

// harmless are the fields that promise nothing, with the reason.
var harmless = map[string]string{
	"Config.AttachStdin":         "a note of the client; the request to attach names the streams",
	"Config.AttachStdout":        "as AttachStdin",
	"Config.AttachStderr":        "as AttachStdin",
	"Config.ExposedPorts":        "it documents ports, and opens none",
	"Config.ArgsEscaped":         "about the command lines of Windows",
	"Config.OnBuild":             "for builds",
	"HostConfig.ContainerIDFile": "the client writes the file",
	"HostConfig.CPUShares":       "a weight, which neither limits nor guarantees",
	"Mount.Consistency":          "a hint for Docker Desktop, without effect on Linux",
	"Mount.ClusterOptions":       "it has no fields, and mounts of its type are refused",
	"ImageOptions.Subpath":       "Mount.ImageOptions is refused",
	"ExecOptions.ConsoleSize":    "the request that starts the process has it, too",
	"ExecOptions.DetachKeys":     "the client looks for them, and ends its connection",
	"ExecOptions.Detach":         "only that of the request that starts the process counts, as in Docker",
}

// demand gives a field a value that asks for something.
func demand(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("shared")
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		demand(v.Elem())
	case reflect.Struct:
		demand(v.Field(0))
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

// TestFields: each field of a request is honoured, harmless or refused. A new one in Docker's API fails here.
func TestFields(t *testing.T) {
	var (
		cfg  container.Config
		host = container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{{BindOptions: &mount.BindOptions{}}}}
		exec container.ExecOptions
	)
	s, seen := serve(t), map[string]bool{}
	for _, part := range []any{
		&cfg, &host, &host.Mounts[0], host.Mounts[0].BindOptions, &exec,
		&mount.VolumeOptions{}, &mount.Driver{}, &mount.TmpfsOptions{}, &mount.ImageOptions{}, &mount.ClusterOptions{},
	} {
		v := reflect.ValueOf(part).Elem()
		for _, f := range reflect.VisibleFields(v.Type()) {
			name := v.Type().Name() + "." + f.Name
			if f.Anonymous {
				continue
			}
			known := slices.Contains(strings.Fields(honoured[v.Type().Name()]), f.Name) || harmless[name] != ""
			if known {
				continue
			}
			seen[f.Name] = true
			demand(v.FieldByIndex(f.Index))
			refusal := ""
			if part == &exec {
				body, _ := json.Marshal(exec)
				_, refusal = s.ask("POST /containers/one/exec", string(body))
			} else if err := s.checkRequest(&cfg, &host); err != nil {
				refusal = err.Error()
			}
			if !strings.Contains(refusal, "("+f.Name+"): ") {
				t.Errorf("%s is neither honoured, harmless nor refused: %s", name, refusal)
			}
			v.FieldByIndex(f.Index).SetZero()
		}
	}
	for _, r := range refusals {
		for name := range strings.FieldsSeq(r.fields) {
			if !seen[name] && !slices.Contains([]string{"Aliases", "IPAMConfig", "DriverOpts"}, name) { // of networks
				t.Errorf("%s is refused, but no such field is left", name)
			}
		}
	}
}

func TestRequests(t *testing.T) {
	s := serve(t)
	s.image("shop")
	dir := t.TempDir()
	create := func(query, top, host string) (int, string) {
		return s.ask("POST /containers/create?"+query,
			`{"Image": "shop", `+top+` "HostConfig": {`+host+` "NetworkMode": "none"}}`)
	}
	for host, want := range map[string]int{
		// What the docker command sends without flags.
		`"MemorySwappiness": -1, "OomKillDisable": false, "ConsoleSize": [24, 80], "PortBindings": {}, "Devices": [],
		"BlkioWeightDevice": [], "RestartPolicy": {"Name": "no"}, "LogConfig": {"Config": {}}, "PidsLimit": 0`: 201,
		`"IpcMode": "private", "Isolation": "default", "MemorySwap": -1, "CpuShares": 2, "VolumeDriver": "local"`: 201,
		`"SecurityOpt": ["no-new-privileges:true", "label=disable", "apparmor:unconfined", "seccomp=unconfined"]`: 201,

		`"MemorySwappiness": 0`: 501, `"IpcMode": "host"`: 501, `"SecurityOpt": ["apparmor=mine"]`: 501,
		`"SecurityOpt": ["label=type:t"]`: 501, `"RestartPolicy": {"Name": "sometimes"}`: 400,
		`"AutoRemove": true, "RestartPolicy": {"Name": "always"}`: 400,

		`"DeviceRequests": [{"Driver": "cdi"}]`: 201, `"DeviceRequests": [{"Count": -1}]`: 501,

		`"Binds": ["` + dir + `:/a:ro,z,rslave"]`: 201, `"Binds": ["` + dir + `:/a:rshared"]`: 501,

		`"LogConfig": {"Config": {"max-size": "1k", "max-file": "2", "mode": "blocking"}}`: 201,
		`"LogConfig": {"Config": {"max-sise": "1k"}}`:                                      501,
		`"LogConfig": {"Type": "syslog"}`:                                                  400,
	} {
		if code, out := create("", "", host+","); code != want {
			t.Errorf("%s: %d %s", host, code, out)
		}
	}
	for endpoints, want := range map[string]int{
		`"none": {}`: 201, `"none": {}, "host": {}`: 501, `"none": {"Aliases": ["a"]}`: 501,
		`"none": {"IPAMConfig": {"IPv4Address": "192.0.2.1"}}`: 501, `"none": {"DriverOpts": {"a": "b"}}`: 501,
	} {
		if code, out := create("", `"NetworkingConfig": {"EndpointsConfig": {`+endpoints+`}},`, ""); code != want {
			t.Errorf("%s: %d %s", endpoints, code, out)
		}
	}
	for query, want := range map[string]int{"name=one&platform=linux": 201, "platform=linux/s390x": 404} {
		if code, out := create(query, "", ""); code != want {
			t.Errorf("%s: %d %s", query, code, out)
		}
	}
	for request, want := range map[string]int{
		"DELETE /networks/gone": 404, "POST /networks/gone/connect": 404, "POST /networks/gone/disconnect": 404,
		"DELETE /networks/host": 501,
	} {
		if code, out := s.ask(request, "{}"); code != want {
			t.Errorf("%s: %d %s", request, code, out)
		}
	}
	for body, want := range map[string]int{
		`{"RestartPolicy": {"Name": "always"}, "Devices": [], "PidsLimit": 0}`: 200,
		`{"CpusetCpus": "0"}`: 501, `{"MemoryReservation": 9999999}`: 501, `{"RestartPolicy": {"Name": "x"}}`: 400,
	} {
		if code, out := s.ask("POST /containers/one/update", body); code != want {
			t.Errorf("update with %s: %d %s", body, code, out)
		}
	}
}

func TestMistypedNetworkIsNamed(t *testing.T) {
	err := new(creator).checkRequest(&container.Config{}, &container.HostConfig{NetworkMode: "bakend"})
	if err == nil || !strings.Contains(err.Error(), `no network "bakend"`) {
		t.Errorf("got %v, want an error that names the network", err)
	}
}
