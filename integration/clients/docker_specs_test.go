package clients

import "strings"

// differences are the parts of specs that do not come back as from Docker. A path stands for all below it.
var differences = []struct{ spec, path, reason string }{
	{"", ".Containers", "Docker has null for none on a manager, and {} on a worker"},
	{"net", ".Labels", "an empty object and null mean the same"},
	{"net-empty", ".Labels", "the same"},
	{"net-ipam", ".Labels", "the same"},
	{"net-subnet", ".Labels", "the same"},
	{"net", ".IPAM.Config.0.", "each swarm chooses the subnet"},
	{"net-empty", ".IPAM.Config.0.", "the same"},
	{"net-ipam", ".IPAM.Config.0.", "the same"},
	{"", ".Options.com.docker.network.driver.overlay.vxlanid_list", "the networks do not use VXLAN"},
	{"secret-no-template", ".Templating", "a driver without a name is stored as none"},
	{"config-no-template", ".Templating", "the same"},
	{"", "defaults.EndpointSpec", "inspect shows the mode that the service has"},
	{"job", "defaults.UpdateConfig", "a job may not have one, so the spec could not be sent back"},
	{"job", "defaults.RollbackConfig", "the same"},
	{"global-job", "defaults.UpdateConfig", "the same"},
	{"global-job", "defaults.RollbackConfig", "the same"},
	{"old-networks", ".Networks", "the deprecated list moves into the task, as in Docker since API 1.44"},
	{"old-networks", ".TaskTemplate.Networks", "the same"},
	{"no-such-key", "status", "a mistyped key is refused, with the most similar one"},
	{"credentials", "status", "both refuse it; it is for Windows"},
	{"mounts", ".TaskTemplate.ContainerSpec.Mounts.0.BindOptions", "it comes back as it was sent; Docker drops it"},
	{"consistency", ".TaskTemplate.ContainerSpec.Mounts.0.Consistency", "the same"},
	{"file-order", ".TaskTemplate.ContainerSpec.Secrets.", "they are sorted: `docker stack deploy` shuffles them"},
}

// newerFields are those that old versions of Docker do not have yet.
var newerFields = []string{"EnableIPv4", "NoNewPrivileges"}

func knownDifference(spec, path, dockers string) bool {
	for _, d := range differences {
		if (d.spec == "" || d.spec == spec) && strings.HasPrefix(path, d.path) {
			return true
		}
	}
	for _, field := range newerFields {
		if dockers == "" && strings.HasSuffix(path, "."+field) {
			return true
		}
	}
	return false
}

// task and container return the parts of a service that has these in its task, or in its container.
func task(parts string) string {
	return `"TaskTemplate":{"ContainerSpec":{"Image":"none"},` + parts + `}`
}

func container(parts string) string {
	return `"TaskTemplate":{"ContainerSpec":{"Image":"none",` + parts + `}}`
}

const (
	bare       = `"TaskTemplate":{"ContainerSpec":{"Image":"none"}}`
	someFile   = `"UID":"0","GID":"0","Mode":292`
	someSecret = `"SecretID":"$secret","SecretName":"secret"`
)

// sentSpecs are sent in this order. The first keeps tasks from running.
var sentSpecs = []struct{ kind, name, parts string }{
	{"nodes", "node", `"Role":"manager","Availability":"drain"`},
	{"nodes", "node-empty", `"Name":"","Labels":{},"Role":"MANAGER","Availability":"Drain"`},
	{"nodes", "node-named", `"Name":"n","Labels":{"a":""},"Role":"manager","Availability":"drain"`},
	{"nodes", "node-nothing", ``},

	{"networks", "net", `"Driver":"overlay"`},
	{"networks", "net-empty", `"Driver":"overlay","Options":{},"Labels":{},"IPAM":{},"ConfigFrom":null`},
	{"networks", "net-ipam", `"Driver":"overlay","IPAM":{"Driver":"default","Options":{},"Config":[]}`},
	{"networks", "net-subnet", `"Driver":"overlay","IPAM":{"Config":[{"Subnet":"10.71.0.0/24"}]}`},
	{"networks", "net-whole", `"Driver":"overlay","Internal":true,"Attachable":true,"Labels":{"a":""},
		"Options":{"encrypted":""},
		"IPAM":{"Config":[{"Subnet":"10.72.0.0/24","IPRange":"10.72.0.0/25","Gateway":"10.72.0.9"}]}`},

	{"secrets", "secret", `"Data":"YQ=="`},
	{"secrets", "secret-empty", `"Data":"YQ==","Labels":{},"Driver":null,"Templating":null`},
	{"secrets", "secret-template", `"Data":"YQ==","Templating":{"Name":"golang","Options":{}}`},
	{"secrets", "secret-no-template", `"Data":"YQ==","Templating":{}`},
	{"secrets", "secret-no-driver", `"Data":"YQ==","Driver":{}`},
	{"secrets", "secret-nothing", ``},
	{"configs", "config", `"Data":"YQ=="`},
	{"configs", "config-template", `"Data":"YQ==","Labels":{},"Templating":{"Name":"golang","Options":{}}`},
	{"configs", "config-no-template", `"Data":"YQ==","Templating":{}`},
	{"configs", "config-nothing", ``},

	{"services", "bare", bare},
	{"services", "nothing", ``},
	{"services", "empty", bare + `,"Labels":{},"Mode":{},"UpdateConfig":{},"RollbackConfig":{},"EndpointSpec":{},
		"Networks":[]`},
	{"services", "replicated", bare + `,"Mode":{"Replicated":{}}`},
	{"services", "global", bare + `,"Mode":{"Global":{}}`},
	{"services", "job", bare + `,"Mode":{"ReplicatedJob":{}}`},
	{"services", "global-job", task(`"RestartPolicy":{}`) + `,"Mode":{"GlobalJob":{}}`},
	{"services", "update", bare + `,"UpdateConfig":{"Delay":5},"RollbackConfig":{"Order":"start-first"}`},
	{"services", "ports", bare + `,"EndpointSpec":{"Ports":[{"TargetPort":81},
		{"TargetPort":80,"Protocol":"UDP","PublishMode":"host"}]}`},
	{"services", "old-networks", bare + `,"Networks":[{"Target":"net"}]`},
	{"services", "networks", task(`"Networks":[{"Target":"net-subnet","Aliases":[],"DriverOpts":{}},
		{"Target":"net"}]`)},
	{"services", "task-empty", task(`"Resources":{},"RestartPolicy":{},"Placement":{},"Networks":[],"Runtime":""`)},
	{"services", "restart-delay", task(`"RestartPolicy":{"Delay":0,"Window":0}`)},
	{"services", "restart-condition", task(`"RestartPolicy":{"Condition":"on-failure"}`)},
	{"services", "restart-attempts", task(`"RestartPolicy":{"MaxAttempts":3}`)},
	{"services", "resources", task(`"Resources":{"Limits":{},"Reservations":{"GenericResources":[]}}`)},
	{"services", "pids", task(`"Resources":{"Limits":{"Pids":9}}`)},
	{"services", "placement", task(`"Placement":{"Constraints":[],"Preferences":[],"Platforms":[{}]}`)},
	{"services", "preference", task(`"Placement":{"Preferences":[{}]}`)},
	{"services", "no-such-role", task(`"Placement":{"Constraints":["node.role==nosuchrole"]}`)},
	{"services", "no-such-key", task(`"Placement":{"Constraints":["colour==red"]}`)},
	{"services", "log-empty", task(`"LogDriver":{}`)},
	{"services", "log", task(`"LogDriver":{"Name":"json-file","Options":{}}`)},
	{"services", "container-empty", container(`"Labels":{},"Command":[],"Args":[],"Env":[],"Groups":[],"Mounts":[],
		"Hosts":[],"Secrets":[],"Configs":[],"Sysctls":{},"Ulimits":[],"CapabilityAdd":[],"Isolation":"",
		"DNSConfig":{},"Healthcheck":{},"Privileges":{},"Init":false,"StopGracePeriod":0`)},
	{"services", "selinux", container(`"Privileges":{"SELinuxContext":{}}`)},
	{"services", "credentials", container(`"Privileges":{"CredentialSpec":{}}`)},
	{"services", "health", container(`"Healthcheck":{"Test":[],"Retries":0}`)},
	{"services", "order", container(`"Env":["B=1","A"],"CapabilityAdd":["net_admin","CAP_CHOWN"],
		"Hosts":["10.0.0.2 b","10.0.0.1 a"],"Ulimits":[{"Name":"nproc"},{"Name":"core"}]`)},
	{"services", "mounts", container(`"Mounts":[{"Source":"/b","Target":"/z","BindOptions":{}},
		{"Type":"volume","Target":"/y","VolumeOptions":{}},{"Type":"tmpfs","Target":"/x","TmpfsOptions":{}},
		{"Type":"volume","Target":"/w","VolumeOptions":{"Labels":{},"DriverConfig":{}}}]`)},
	{"services", "consistency", container(`"Mounts":[{"Source":"/b","Target":"/z","Consistency":"cached"}]`)},
	{"services", "other-options", container(`"Mounts":[{"Type":"volume","Target":"/y","BindOptions":{}}]`)},
	{"services", "files", container(`"Secrets":[{` + someSecret + `,"File":{"Name":"a"}}],
		"Configs":[{"ConfigID":"$config","ConfigName":"config","File":{"Name":"c"}}]`)},
	{"services", "file-order", container(`"Secrets":[{` + someSecret + `,"File":{"Name":"b",` + someFile + `}},
		{` + someSecret + `,"File":{"Name":"a",` + someFile + `}}]`)},
	{"services", "file-upwards", container(`"Secrets":[{` + someSecret + `,"File":{"Name":"../a",` + someFile + `}}]`)},
}
