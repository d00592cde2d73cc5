package scope

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"
)

var shop = &state.Scope{Stacks: []string{"shop", "preview-*"}, Domains: []string{"shop.test", "*.preview.test"}}

func named(name, stack string) swarm.Annotations {
	a := swarm.Annotations{Name: name, Labels: map[string]string{}}
	if stack != "" {
		a.Labels[state.LabelStack] = stack
	}
	return a
}

// specOf returns a spec with some fields as JSON. Those of its container may be written at the top, too.
func specOf(t *testing.T, name, stack, fields string) *swarm.ServiceSpec {
	t.Helper()
	s := &swarm.ServiceSpec{Annotations: named(name, stack)}
	s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "web"}
	var target any = s
	if !strings.HasPrefix(fields, `"Labels"`) && !strings.Contains(fields, `"TaskTemplate"`) &&
		!strings.HasPrefix(fields, `"EndpointSpec"`) {
		target = s.TaskTemplate.ContainerSpec
	}
	d := json.NewDecoder(strings.NewReader("{" + fields + "}"))
	d.DisallowUnknownFields()
	if err := d.Decode(target); err != nil {
		t.Fatalf("%s: %v", fields, err)
	}
	return s
}

func mounts(name string) string {
	return fmt.Sprintf(`"Mounts":[{"Type":"volume","Source":%q,"Target":"/d"}]`, name)
}
func label(key, value string) string { return fmt.Sprintf(`"Labels":{%q:%q}`, key, value) }
func site(text string) string        { return label(state.LabelWeb, text) }
func port(n int) string              { return fmt.Sprintf(`"EndpointSpec":{"Ports":[{"PublishedPort":%d}]}`, n) }
func attaches(target, aliases string) string {
	return fmt.Sprintf(`"TaskTemplate":{"Networks":[{"Target":%q,"Aliases":[%s]}]}`, target, aliases)
}

// testSwarm has the stacks shop and shop_eu, what a removed stack shop_old has left, and further objects.
func testSwarm(t *testing.T, more ...state.Object) state.View {
	t.Helper()
	cluster := &state.Cluster{Level: state.Level, DataPathPort: 4789, Spec: swarm.Spec{
		Annotations: swarm.Annotations{Labels: map[string]string{
			state.LabelWebHTTPPort: "8000", state.LabelMetrics: "9323", state.LabelACMEBinding: "id:shop_eab",
		}},
	}}
	cluster.Access = &state.Access{Port: 2378, Users: []state.User{{Name: "ci", Scope: shop}}}
	cluster.Owners = []state.Owner{
		{Kind: state.KindVolume, Name: "shop_data", Stack: "shop"},
		{Kind: state.KindVolume, Name: "shop_us_data", Stack: "shop"},
		{Kind: state.KindService, Name: "shop_us_db", Stack: "shop"},
		{Kind: state.KindVolume, Name: "shop_uk_data", Stack: "shop_uk"},
		{Kind: state.KindVolume, Name: "shop_gone_data", Stack: "shop_gone"},
	}
	node := &state.Node{ID: "node", ControlAddr: "192.0.2.1:4242"}
	for _, name := range []string{"shop_away", "shop_data", "shop_old_data", "shop_uk_data", "shop_us_data"} {
		node.Volumes = append(node.Volumes, state.Volume{Name: name})
	}
	for _, service := range []string{"shop_old_db", "shop_us_db", "shop_left"} {
		node.Paths = append(node.Paths,
			state.DataPath{Kind: state.PathKept, Service: service, Volume: service + ".1.unnamed-abcdefgh"})
	}
	objects := []state.Object{cluster, node}
	for _, a := range []swarm.Annotations{named("shop_a", "shop"), named("shop_eu_a", "shop_eu"), named("common", "")} {
		objects = append(objects,
			&state.Network{ID: "n-" + a.Name, Spec: swarm.NetworkSpec{Annotations: a}},
			&state.Secret{ID: "s-" + a.Name, Spec: swarm.SecretSpec{Annotations: a}},
			&state.Config{ID: "c-" + a.Name, Spec: swarm.ConfigSpec{Annotations: a}})
	}
	for name, fields := range map[string]string{
		"db": mounts("shop_eu_data"), "slots": mounts("{{.Service.Name}}-{{.Task.Slot}}"), "port": port(9000),
		"web": site("eu.test:80,auth-url=http://auth:80 taken.preview.test/eu:80"),
	} {
		objects = append(objects, &state.Service{ID: name, Spec: *specOf(t, "shop_eu_"+name, "shop_eu", fields)})
	}
	store := state.New()
	var ops []state.Op
	for _, o := range append(objects, more...) {
		ops = append(ops, state.Op{Action: state.Create, Object: o})
	}
	if err := store.Apply(1, state.Batch{Ops: ops}); err != nil {
		t.Fatal(err)
	}
	return store.View()
}

func engines() (all []api.SwarmVolume) {
	add := func(name, stack string, options map[string]string) {
		v := volume.Volume{Name: name, Driver: "local", Labels: named("", stack).Labels, Options: options}
		all = append(all, api.SwarmVolume{Volume: v})
	}
	add("shop_old_data", "shop_old", nil)
	add("shop_old_db.1.unnamed-abcdefgh", "shop_old", nil)
	add("shop_left", "shop", nil)
	add("shop_left.1.unnamed-abcdefgh", "shop", nil)
	add("shop_byhand", "", nil)
	add("shop_root", "shop", map[string]string{"o": "bind", "device": "/"})
	return all
}

func texts(denials []api.Denial) string {
	var lines []string
	for _, d := range denials {
		lines = append(lines, d.Key+": "+d.Message)
	}
	return strings.Join(lines, "\n")
}

func wantText(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || (want == "" && got != "") {
		t.Errorf("%s:\n got %q\nwant %q", what, got, want)
	}
}

// specCase has fields of a service of shop, and a part of its denials, or "" for none. exit is set if it leads out.
type specCase struct {
	fields, denial string
	exit           bool
}

var specCases = []specCase{
	{``, "", false},
	{`"Hosts":["host-gateway db"]`, "extra_hosts: access to the node's machine at host-gateway needs an admin", true},
	{`"Mounts":[{"Type":"bind","Source":"/etc","Target":"/d"}]`, "volumes: the node's path /etc needs an admin", true},
	{`"Mounts":[{"Source":"/","Target":"/d","ReadOnly":true,"BindOptions":{"Propagation":"shared",` +
		`"NonRecursive":true,"CreateMountpoint":true,"ReadOnlyNonRecursive":true,` +
		`"ReadOnlyForceRecursive":true}}]`, "path /", true},
	{`"Mounts":[{"Type":"bind","Source":"/etc/localtime","Target":"/d","ReadOnly":true}]`, "", false},
	{`"Mounts":[{"Type":"bind","Source":"/etc/timezone","Target":"/d"}]`, "needs an admin: add :ro", true},
	{`"Mounts":[{"Type":"bind","Source":"/etc/localtime/..","Target":"/d","ReadOnly":true}]`, "needs an admin", true},
	{`"Mounts":[{"Type":"bind","Source":"/etc/timezone","ReadOnly":true,"BindOptions":{"CreateMountpoint":true}}]`,
		"if nodes may create it", false},
	{`"Mounts":[{"Type":"bind","Source":"/etc/timezone","ReadOnly":true,"BindOptions":{"Propagation":"shared"}}]`,
		"needs an admin", true},
	{label(state.LabelBesidePaths, `["/etc/localtime"]`), "", false},
	{label(state.LabelMountBackup+"/data", "true"), "", false},
	{label(state.LabelProjectBinds, `["/root"]`), "", false},
	{label(devices.Label, "/dev/dri"), "devices: the device /dev/dri needs an admin", true},
	{label(devices.Label, "nvidia.com/gpu*1"), "the device 1 of nvidia.com/gpu needs an admin", true},
	{`"TaskTemplate":{"ContainerSpec":{` + label(devices.Label, "/dev/sda") + `}}`, "the device /dev/sda", true},
	{`"Mounts":[{"Type":"cluster","Source":"group:all","ClusterOptions":{}}]`, "the cluster volume group:all", true},
	{`"Mounts":[{"Type":"image","Source":"other"}]`, "the image volume", true},
	{`"Mounts":[{"Type":"tmpfs","TmpfsOptions":{"Options":[["exec"],["uid","1"]]}}]`, "", false},
	{`"Mounts":[{"Type":"tmpfs","TmpfsOptions":{"Options":[["dev"]]}}]`, "tmpfs: the tmpfs option dev", true},
	{`"Mounts":[{"Type":"volume","Target":"/d"}]`, "", false},
	{`"Mounts":[{"Type":"volume","VolumeOptions":{"DriverConfig":{"Options":{"device":"/"}}}}]`, "driver_opts", true},
	{`"Mounts":[{"Type":"volume","Source":"shop_data","VolumeOptions":{"DriverConfig":{"Name":"nfs"}}}]`,
		"driver", true},
	{`"Mounts":[{"Type":"volume","Source":"shop_data","VolumeOptions":{"Subpath":"a"}}]`, "", false},
	{`"Mounts":[{"Type":"volume","VolumeOptions":{"Labels":{"` + state.LabelStack + `":"shop_eu"}}}]`, "label", true},
	{`"Mounts":[{"Type":"volume","VolumeOptions":{"Labels":{"meshswarm.kept-at":"/d"}}}]`, "kept-at", true},
	{mounts("shop_data"), "", false},
	{mounts("shop_new"), "", false},
	{mounts("shop_left"), "", false},
	{mounts("shop_us_data"), "", false},
	{mounts("shop_eu_data"), "the volume shop_eu_data does not belong to your stacks", true},
	{mounts("shop_EU_data"), "does not belong", true},
	{mounts("shop_eu_slots-7"), "does not belong", true},
	{mounts("shop_old_data"), "does not belong", true},
	{mounts("shop_uk_data"), "does not belong", true},
	{mounts("shop_root"), "does not belong", true},
	{mounts("shop_byhand"), "does not belong", false},
	{mounts("shop_away"), "does not belong", false},
	{mounts("shop_eu_files.copy-abcdefgh"), "does not belong", false},
	{mounts("Shop_new"), "has to begin with shop_", false},
	{mounts("blog_data"), "has to begin with shop_", false},
	{mounts("shop_{{.Task.Slot}}"), "the template", true},

	{`"CapabilityAdd":["cap_chown","SETUID"]`, "", false},
	{`"CapabilityAdd":["CAP_SYS_ADMIN"]`, "cap_add: the capability SYS_ADMIN needs an admin", true},
	{`"CapabilityAdd":["all"]`, "ALL", true},
	{`"Ulimits":[{"Name":"nofile"}]`, "", false},
	{`"Ulimits":[{"Name":"rtprio"}]`, "ulimits: the ulimit rtprio", true},
	{`"OomScoreAdj":500`, "", false},
	{`"OomScoreAdj":-1`, "oom_score_adj", true},
	{`"Privileges":{"Seccomp":{"Mode":"default"},"AppArmor":{"Mode":"default"}}`, "", false},
	{`"Privileges":{"Seccomp":{"Mode":"unconfined"}}`, "security_opt: the seccomp mode", true},
	{`"Privileges":{"AppArmor":{"Mode":"disabled"}}`, "security_opt: the AppArmor mode", true},
	{`"TaskTemplate":{"LogDriver":{"Name":"json-file","Options":{"max-size":"1m"}}}`, "", false},
	{`"TaskTemplate":{"LogDriver":{"Name":"syslog"}}`, "logging: the log driver syslog", true},
	{`"TaskTemplate":{"LogDriver":{"Options":{"path":"/etc/x"}}}`, "the log option path", true},
	{`"TaskTemplate":{"ContainerSpec":{"Image":"other","Labels":{"team":"a","meshswarm.owner":"1"}}}`, "", false},
	{`"TaskTemplate":{"ContainerSpec":{"Labels":{"meshswarm.attached":"{}"}}}`, "labels: the label", true},
	{`"TaskTemplate":{"ContainerSpec":{"Labels":{"` + state.LabelStack + `":"shop_eu"}}}`, "labels: the label", true},

	{attaches("shop_a", `"any"`), "", false},
	{attaches("n-shop_a", ""), "", false},
	{attaches("shop_new", ""), "", false},
	{attaches("none", ""), "", false},
	{attaches("host", ""), "network_mode: the node's network host", true},
	{attaches("bridge", ""), "network_mode", true},
	{attaches("shop_eu_a", ""), "the network shop_eu_a does not belong", true},
	{attaches("shop_EU_a", ""), "does not belong", true},
	{attaches("n-common", `"www"`), "the name www in the network n-common", true},

	{`"Secrets":[{"SecretID":"s-shop_a"}],"Configs":[{"ConfigName":"shop_a"},{"ConfigName":"shop_new"}]`, "", false},
	{`"Secrets":[{"SecretName":"shop_eu_a"}]`, "secrets: the secret shop_eu_a does not belong", true},
	{`"Secrets":[{"SecretID":"s-shop_eu_a","SecretName":"shop_a"}]`, "does not belong", true},
	{`"Configs":[{"ConfigID":"c-shop_eu_a","ConfigName":"shop_a"}]`, "configs: the config", true},
	{`"Secrets":[{"SecretID":"s-shop_a","SecretName":"shop_eu_a"}]`, "the secret shop_eu_a does not belong", false},
	{`"Configs":[{"ConfigName":"common"}]`, "does not belong", false},

	{port(0), "", false},
	{port(8080), "", false},
	{`"EndpointSpec":{"Ports":[{"PublishedPort":9000,"Protocol":"udp"}]}`, "", false},
	{`"EndpointSpec":{"Ports":[{"PublishedPort":9000,"PublishMode":"host"}]}`, "9000/tcp is taken", false},
	{port(22), "ports: the port 22/tcp needs an admin", false},
	{port(2377), "taken", false},
	{port(2378), "taken", false},
	{port(4242), "taken", false},
	{port(4789), "taken", false},
	{port(8000), "taken", false},
	{port(9323), "taken", false},

	{site("shop.test/a:80,auth=shop_a,dns,rate=9/m 7.preview.test:80,auth-url=http://login:80"), "", false},
	{site("www.shop.test:80"), "x-web: the domain www.shop.test is not one of yours", false},
	{site("a.b.preview.test:80"), "not one of yours", false},
	{site("eu.test/shop:80"), "not one of yours", true},
	{site("taken.preview.test/shop:80,standby"), "is taken", true},
	{site("*.preview.test:80"), "is taken", true},
	{site("shop.test:80,default"), "the option default", true},
	{site("shop.test:80,cert=SHOP_eu_a"), "the secret SHOP_eu_a does not belong", false},
	{site("shop.test:80,auth-url=http://eu_web:80"), "auth_url", false},
	{site("shop.test:80,auth-url=http://shop_eu_web:80"), "auth_url", false},
	{site("shop.test:80,auth-url=https://eu.test/admin"), "auth_url", false},

	{label("team", "a"), "", false},
	{label("meshswarm.publish.8080/tcp", "127.0.0.1"), "", false},
	{label(state.LabelVolumeCopies, "1"), "", false},
	{label(state.LabelVolumeOffSite, "shop_a"), "x-copies.outside: the off-site store", false},
	{label("meshswarm-stack.linked-volumes", "shop_data,shop_new"), "", false},
	{label("meshswarm-stack.linked-volumes", "shop_eu_data"), "does not belong", false},
	{label(state.LabelBesidePaths, `["/root"]`), "the node's path /root", false},
	{label("meshswarm-stack.new", "1"), "deploy.labels: the label meshswarm-stack.new needs an admin", true},
}

func TestDeniedRangeIsShort(t *testing.T) {
	s := specOf(t, "shop_web", "shop", port(0))
	s.EndpointSpec.Ports = portrangetest.Ports("udp", "ingress", 1, 2000)
	if got := NewChecker(testSwarm(t), shop, engines).Service(s); len(got) != maxDeniedPorts {
		t.Errorf("%d denials", len(got))
	}
}

// TestSpecs: a deployer cannot add what a case denies, but keeps it once the service has it.
func TestSpecs(t *testing.T) {
	for _, c := range specCases {
		s := specOf(t, "shop_web", "shop", c.fields)
		wantText(t, c.fields, texts(NewChecker(testSwarm(t), shop, engines).Service(s)), c.denial)

		given := NewChecker(testSwarm(t, &state.Service{ID: "given", Spec: *s}), shop, engines)
		wantText(t, "given "+c.fields, texts(given.Service(s)), "")
		if exits := given.Exits(); (len(exits) > 0) != c.exit {
			t.Errorf("%s: exits %q, want some: %t", c.fields, exits, c.exit)
		}
	}
}

// device makes the stack's own volume a path of the node.
const device = `"Mounts":[{"Type":"volume","Source":"shop_data","ReadOnly":true,` +
	`"VolumeOptions":{"DriverConfig":{"Options":{"device":"/"}}}}]`

func TestWhatIsGiven(t *testing.T) {
	const socket = `"Mounts":[{"Type":"bind","Source":"/run/a.sock","Target":"/s","ReadOnly":%t}]`
	const byLabel = `"Labels":{"dir":%q},"TaskTemplate":{"ContainerSpec":{"Mounts":[{"Type":"bind",` +
		`"Source":"/srv/{{.Service.Labels.dir}}"}]}}`
	const readOnly = `"Mounts":[{"Type":"volume","Source":"shop_eu_data","ReadOnly":true}]`
	const seeded = `"Mounts":[{"Type":"volume","Source":"shop_eu_data","ReadOnly":true,"VolumeOptions":{"Labels":{"` +
		state.LabelProjectPath + `":"./d","` + state.LabelSeeded + `":"true"}}}]`
	const secret = `"Secrets":[{"SecretID":"s-common","SecretName":"common"}]`
	gpu := label(devices.Label, "nvidia.com/gpu=0")
	beside := func(entry string) string { return label(state.LabelBesidePaths, `["device `+entry+`"]`) }
	for name, c := range map[string]struct{ has, service, stack, wants, denial string }{
		"a path, for another service": {fmt.Sprintf(socket, true), "shop_b", "shop", fmt.Sprintf(socket, true), "path"},
		"a path, for writing": {
			fmt.Sprintf(socket, true), "shop_web", "shop", fmt.Sprintf(socket, false), "path",
		},
		"a template's input": {
			fmt.Sprintf(byLabel, "a"), "shop_web", "shop", fmt.Sprintf(byLabel, "../etc"), "path",
		},
		"a volume, for writing":         {readOnly, "shop_web", "shop", mounts("shop_eu_data"), "does not belong"},
		"a volume, with a seed":         {readOnly, "shop_web", "shop", seeded, "does not belong"},
		"a device, by its name":         {device, "shop_b", "shop", mounts("shop_data"), "has a driver"},
		"a GPU, for another service":    {gpu, "shop_b", "shop", gpu, "the device nvidia.com/gpu=0"},
		"a second GPU":                  {gpu, "shop_web", "shop", label(devices.Label, "nvidia.com/gpu=1"), "gpu=1"},
		"a place beside a GPU":          {gpu, "shop_b", "shop", beside("nvidia.com/gpu=0"), ""},
		"a place beside another device": {gpu, "shop_b", "shop", beside("/dev/sda"), "needs an admin"},
		"a secret, for another service": {secret, "shop_b", "shop", secret, ""},
		"a secret, for another stack":   {secret, "preview-1_b", "preview-1", secret, "does not belong"},
		"a site's key, for tasks":       {site("shop.test:80,cert=common"), "shop_web", "shop", secret, "belong"},
		"a network, by name":            {attaches("n-common", `"a"`), "shop_b", "shop", attaches("common", `"a"`), ""},
		"another alias": {
			attaches("n-common", ""), "shop_web", "shop", attaches("common", `"b"`), "name b",
		},
		"a path on its own host":  {site("own.test:80"), "shop_b", "shop", site("own.test/b:80"), ""},
		"a path on a shared host": {site("eu.test/a:80"), "shop_web", "shop", site("eu.test/b:80"), "domain"},
		"a rate on a shared host": {site("eu.test/a:80"), "shop_web", "shop", site("eu.test/a:80,rate=1/h"), "domain"},
		"public on a shared host": {site("eu.test/a:80"), "shop_web", "shop", site("eu.test/a:80,public"), "domain"},
		"public on its own host":  {site("own.test:80"), "shop_web", "shop", site("own.test:80,public"), ""},
		"a guard in place of another's": {
			site("eu.test/a:80"), "shop_web", "shop", site("eu.test/a:80,auth-url=http://shop.test"), "domain",
		},
		"a guard beside another's": {site("eu.test/a:80"), "shop_web", "shop", site("eu.test/a:80,allow=::1"), ""},
		"a guard above another's path": {
			site("taken.preview.test:80"), "shop_web", "shop", site("taken.preview.test:80,allow=::1"), "domain",
		},
		"a shared host's certificate": {
			site("eu.test/a:80"), "shop_web", "shop", site("eu.test/a:80,cert=shop_a"), "domain",
		},
	} {
		v := testSwarm(t, &state.Service{ID: "given", Spec: *specOf(t, "shop_web", "shop", c.has)})
		wantText(t, name, texts(NewChecker(v, shop, engines).Service(specOf(t, c.service, c.stack, c.wants))), c.denial)
	}
	before := specOf(t, "shop_web", "shop", fmt.Sprintf(socket, true))
	v := testSwarm(t, &state.Service{ID: "given", Spec: *specOf(t, "shop_web", "shop", ""), PreviousSpec: before})
	wantText(t, "the previous spec", texts(NewChecker(v, shop, engines).Service(before)), "path")
}

func TestServiceNames(t *testing.T) {
	for _, c := range []struct{ name, stack, denial string }{
		{"shop_web", "shop", ""},
		{"preview-7_web", "preview-7", ""},
		{"shop_left", "shop", ""},
		{"shop_us_db", "shop", ""},
		{"shop_web", "", "has to name one of your stacks"},
		{"shop_eu_new", "shop_eu", "has to name one of your stacks"},
		{"Shop_web", "Shop", "has to name one of your stacks"},
		{"preview-7_web", "preview-{{7}}", "has to name one of your stacks"},
		{"blog_web", "shop", "has to begin with shop_"},
		{"shop_eu_db", "shop", "taken"},
		{"shop_EU_db", "shop", "taken"},
		{"shop_eu_auth", "shop", "taken"}, // it would answer the auth-url of shop_eu
		{"shop_old_db", "shop", "taken"},
	} {
		denials := NewChecker(testSwarm(t), shop, engines).Service(specOf(t, c.name, c.stack, ""))
		wantText(t, c.name+" in "+c.stack, texts(denials), c.denial)
	}
}

func certificateFor(domain string) string {
	return fmt.Sprintf(`"Name":"shop_tls","Driver":{"Name":%q},`, state.CertificateDriver+domain)
}

func TestNewObjects(t *testing.T) {
	custom := &state.Secret{ID: "custom", Spec: swarm.SecretSpec{Annotations: named("custom", "shop")}}
	store := &state.VolumeSet{ID: "set", Policy: state.CopyPolicy{OffSite: "shop_store"}}
	v := testSwarm(t, custom, store)
	const own = `"Labels":{"` + state.LabelStack + `":"shop"`
	for _, c := range []struct{ kind, fields, denial string }{
		{"network", `"Name":"shop_b","Attachable":true,"Internal":true,` + own + `}`, ""},
		{"network", `"Name":"shop_b"`, "one of your stacks"},
		{"network", `"Name":"proxy",` + own + `}`, "has to begin"},
		{"network", `"Name":"shop_EU_a",` + own + `}`, "taken"},
		{"network", `"Name":"shop_b","Ingress":true,` + own + `}`, "ordinary overlay"},
		{"network", `"Name":"shop_b","IPAMOptions":{"Configs":[{"Subnet":"10.0.0.0/8"}]},` + own + `}`, "ipam"},
		{"network", `"Name":"shop_b","DriverConfiguration":{"Options":{"new":""}},` + own + `}`, "driver_opts"},
		{"secret", `"Name":"shop_b","Templating":{"Name":"golang"},` + own + `}`, ""},
		{"secret", `"Name":"custom-0123456789",` + own + `,"meshswarm.version.of":"custom"}`, ""},
		{"secret", `"Name":"shop_b",` + own + `,"meshswarm.version.of":"shop_eu_a"}`, "a version of shop_eu_a"},
		{"secret", `"Name":"shop_b",` + own + `,"meshswarm.new":""}`, "the label meshswarm.new"},
		{"secret", `"Name":"shop_b","Driver":{"Name":"vault"},` + own + `}`, "driver"},
		{"secret", certificateFor("shop.test") + own + `}`, ""},
		{"secret", certificateFor("mail.preview.test") + own + `}`, ""},
		{"secret", certificateFor("bank.test") + own + `}`, "not one of yours"},
		{"secret", certificateFor("taken.preview.test") + own + `}`, "taken"},
		{"secret", certificateFor("*.preview.test") + own + `}`, "taken"},
		{"secret", `"Name":"shop_eab",` + own + `}`, "taken"},
		{"secret", `"Name":"shop_store",` + own + `}`, "taken"},
		{"secret", `"Name":"shop_eu_A",` + own + `}`, "taken"},
		{"config", `"Name":"shop_b",` + own + `}`, ""},
		{"config", `"Name":"nginx",` + own + `}`, "has to begin"},
	} {
		var network swarm.NetworkSpec
		var secret swarm.SecretSpec
		var config swarm.ConfigSpec
		for _, spec := range []any{&network, &secret, &config} {
			if err := json.Unmarshal([]byte("{"+c.fields+"}"), spec); err != nil {
				t.Fatal(err)
			}
		}
		denials := map[string][]api.Denial{
			"network": NewChecker(v, shop, nil).Network(&network),
			"secret":  NewChecker(v, shop, nil).Secret(&secret, nil),
			"config":  NewChecker(v, shop, nil).Config(&config, nil),
		}
		wantText(t, c.kind+" "+c.fields, texts(denials[c.kind]), c.denial)
	}
	moved := swarm.SecretSpec{Annotations: named("custom", "preview-1")}
	wantText(t, "another stack", texts(NewChecker(v, shop, nil).Secret(&moved, custom)), "moving")
}

func TestAdminsSpecs(t *testing.T) {
	declared := func(name string) string {
		return fmt.Sprintf(`"Mounts":[{"Type":"volume","Source":%q,"VolumeOptions":{"Labels":{%q:"any"}}}]`, name,
			state.LabelStack)
	}
	for _, c := range []struct{ name, stack, fields, refusal, warning string }{
		{"shop_us_web", "shop_us", declared("shop_us_data"), "shop_us_data belongs to stack shop", "shop_us_data"},
		{"shop_us_web", "shop_us", declared("shop_us_{{.Node.Hostname}}"), "belongs to stack shop", "shop_us_data"},
		{"shop_us_db", "shop_us", "", "would get the unnamed volumes", ""},
		{"shop_us_web", "shop_us", mounts("shop_us_data"), "", "volume shop_us_data of stack shop is also used"},
		{"shop_gone_x_web", "shop_gone_x", declared("shop_gone_data"), "", ""},
		{"proxy", "", attaches("n-shop_a", ""), "", "ci can now reach beyond its stacks: network shop_a of stack shop"},
		{"shop_web", "shop", attaches("host", ""), "", "service shop_web has the node's network host"},
		{"shop_web", "shop", mounts("shop_data"), "", ""},
		{"blog_web", "blog", attaches("host", ""), "", ""},
		{"blog_api", "blog", site("api.test:80"), "", "its site shop.test can lead to service blog_api"},
		{"blog_api", "blog", "", "", ""},
	} {
		asks := specOf(t, "shop_asks", "shop", site("shop.test:80,auth-url=http://blog_api:80/private"))
		v, s := testSwarm(t, &state.Service{ID: "asks", Spec: *asks}), specOf(t, c.name, c.stack, c.fields)
		_, err := AdminClaims(v, s)
		wantText(t, c.name+" "+c.fields, strings.TrimPrefix(fmt.Sprint(err), "<nil>"), c.refusal)
		wantText(t, c.name+" "+c.fields, strings.Join(Warnings(v, s), "\n"), c.warning)
	}
}

func TestRecord(t *testing.T) {
	v := testSwarm(t)
	claims := NewChecker(v, shop, engines).Claims(specOf(t, "shop_web", "shop", mounts("shop_gone_data")),
		specOf(t, "shop_b", "shop", mounts("shop_eu_data")))
	owners, err := Record(v, claims)
	var got []string
	for _, o := range owners {
		got = append(got, o.Name+"="+o.Stack)
	}
	want := strings.Fields(`shop_data=shop shop_us_data=shop shop_us_db=shop shop_uk_data=shop_uk shop_web=shop
		shop_gone_data=shop shop_b=shop`)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v\nwant %v", got, err, want)
	}
	left := WithoutDevices(v, owners, []*swarm.ServiceSpec{specOf(t, "shop_web", "shop", device)})
	if !slices.Equal(left, owners[1:]) {
		t.Errorf("after shop_data has become a device: %v", left)
	}
	for i := range maxOwners {
		claims = append(claims, state.Owner{Kind: state.KindVolume, Name: fmt.Sprint(i)})
	}
	if _, err := Record(v, claims); err == nil {
		t.Error("the records have no limit")
	}
}

func FuzzExpansions(f *testing.F) {
	for _, template := range []string{
		"a-{{.Task.Slot}}", "{{.Task.Name}}", `a {{- if 1}}b{{else}}c{{end}}`, "{{`}}`}}",
	} {
		f.Add(template)
	}
	task := &state.Task{ID: "id", ServiceName: "shop_db", Slot: 3}
	f.Fuzz(func(t *testing.T, template string) {
		name, err := state.NewPlaceholders(task, nil, "node", swarm.Platform{}).Expand(template)
		isName := !strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' })
		if re := expansions(template, "shop_db"); err == nil && isName && !re.MatchString(name) {
			t.Errorf("%q gives %q, which %s does not match", template, name, re)
		}
	})
}

func TestSingleFiles(t *testing.T) {
	for _, c := range []struct{ engine, subpath, denial string }{
		{"28.1.0", "app.conf", ""},
		{"28.1.0", "..", "writable single file"},
		{"20.10.24", "app.conf", "the writable single file ./app.conf needs an admin"},
		{"5.4.2", "app.conf", "add :ro"},
	} {
		node := &state.Node{ID: "other"}
		node.Description.Engine.EngineVersion = c.engine
		s := specOf(t, "shop_web", "shop", fmt.Sprintf(`"Mounts":[{"Type":"volume","Source":"shop_conf",`+
			`"VolumeOptions":{"Subpath":%q,"Labels":{%q:"./app.conf",%q:"file"}}}]`,
			c.subpath, state.LabelProjectPath, state.LabelSeeded))
		wantText(t, c.engine+" "+c.subpath, texts(NewChecker(testSwarm(t, node), shop, engines).Service(s)), c.denial)
	}
}
