package state

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestRuntimeOf(t *testing.T) {
	for _, want := range []Runtime{{}, {Name: "crun"}, {Name: "native", Why: "the default", CanGVisor: true}} {
		d := &swarm.NodeDescription{Engine: swarm.EngineDescription{Plugins: want.Plugins()}}
		if got := RuntimeOf(d); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestOwnerLabel(t *testing.T) {
	for value, ok := range map[string]bool{
		"0": true, "999:33": true, "": false, "postgres": false, "1:": false, "-1": false, "1:2:3": false,
		"1:4294967296": false, "1\n": false,
	} {
		if err := CheckTaskLabels(map[string]string{LabelOwner: value}); (err == nil) != ok {
			t.Errorf("%q: %v", value, err)
		}
	}
}

func TestEffectiveSpec(t *testing.T) {
	const all = `{"LogDriver":{"Options":{"max-size":"1m","tag":"t","path":"p"}},"ContainerSpec":{
		"Sysctls":{"kernel.shmmax":"1","kernel.domainname":"d","net.core.somaxconn":"1","net.gone":"1"},
		"Privileges":{"SELinuxContext":{"Type":"t"},"NoNewPrivileges":true},"Mounts":[
		{"Target":"/a","BindOptions":{"Propagation":"rshared"}},{"BindOptions":{"Propagation":"rslave"}}]}}`
	const always = "SELinux labels, log option path, shared propagation of /a, sysctl kernel.domainname, "
	for _, tt := range []struct{ runtime, network, want string }{
		{"", "host", ""},
		{"native", "n", always + "sysctl net.gone"},
		{"crun", "host", always + "sysctl net.core.somaxconn, sysctl net.gone"},
		{GVisor, "n", always + "sysctl kernel.shmmax, sysctl net.gone"},
		{"gvisor-landlock", "n", always + "sysctl kernel.shmmax, sysctl net.gone"},
	} {
		spec := swarm.TaskSpec{Networks: []swarm.NetworkAttachmentConfig{{Target: tt.network}}}
		if err := json.Unmarshal([]byte(all), &spec); err != nil {
			t.Fatal(err)
		}
		var d swarm.NodeDescription
		d.Engine.Plugins = append(Runtime{Name: tt.runtime}.Plugins(), NoSysctl("net.gone"))
		for range 2 { // the first call must leave the spec as it was
			got, ignored := EffectiveSpec(spec, &d)
			_, left := EffectiveSpec(got, &d)
			if strings.Join(ignored, ", ") != tt.want || left != nil || !got.ContainerSpec.Privileges.NoNewPrivileges {
				t.Errorf("%q ignores %q, and leaves %q; want %s", tt.runtime, ignored, left, tt.want)
			}
		}
	}
}
