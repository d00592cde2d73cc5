package enroll

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
	"github.com/meshswarm/meshswarm/state"
)

func TestChooseAddr(t *testing.T) {
	const public, private = "192.0.2.1:2377", "10.0.0.1:2377"
	for _, c := range []struct {
		name, manager, ssh  string
		viaSSH, fixed, want bool
	}{
		{name: "1:1 NAT", manager: public, ssh: "192.0.2.2:22", want: true},
		{name: "the user's choice", manager: public, ssh: "192.0.2.2:22", fixed: true},
		{name: "one private network", manager: private, ssh: "192.0.2.2:22"},
		{name: "a manager that ssh reaches by a VPN", manager: private, ssh: "192.0.2.2:22", viaSSH: true},
		{name: "no NAT", manager: private, ssh: "10.0.0.2:22", viaSSH: true},
		{name: "a forwarded port", manager: public, ssh: "192.0.2.2:2222"},
		{name: "a VPN for all", manager: "100.64.0.1:2377", ssh: "100.64.0.2:22", viaSSH: true, want: true},
		{name: "a VPN only for ssh", manager: private, ssh: "100.64.0.2:22"},
		{name: "a private address for ssh", manager: public, ssh: "100.64.0.2:22", viaSSH: true},
		{name: "another family", manager: public, ssh: "[2001:db8::2]:22"},
		{name: "a tunnel", manager: private, ssh: "127.0.0.1:22", viaSSH: true},
		{name: "a name that only a jump host knows", manager: public},
	} {
		ssh, _ := netip.ParseAddrPort(c.ssh)
		s := Survey{Manager: c.manager, Addr: netip.MustParseAddrPort("10.0.0.2:2377"), FixedAddr: c.fixed, SSHPort: 22}
		if got := chooseAddr(s, ssh, c.viaSSH); got.IsValid() != c.want || (c.want && got != ssh.Addr()) {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func named(name string) swarm.Node {
	return swarm.Node{Description: swarm.NodeDescription{Hostname: name}}
}

func TestWasThere(t *testing.T) {
	for _, c := range []struct {
		name, host, addr, control, manager string
		state                              swarm.NodeState
		want                               bool
	}{
		{name: "the same name and address", want: true},
		{name: "the name of its ssh address", host: "web1", want: true},
		{name: "another name", host: "db"},
		{name: "another address", addr: "10.0.0.3"},
		{name: "a node that runs", state: swarm.NodeStateReady},
		{name: "a node that may run", state: swarm.NodeStateUnknown},
		{name: "a private address anywhere", manager: "192.0.2.1:2377"},
		{name: "a manager of any name", host: "db", control: "10.0.0.2:2377", want: true},
		{name: "a manager at another port", control: "10.0.0.2:2378"},
	} {
		n := named(cmp.Or(c.host, "ubuntu"))
		n.Status = swarm.NodeStatus{State: cmp.Or(c.state, swarm.NodeStateDown), Addr: cmp.Or(c.addr, "10.0.0.2")}
		if c.control != "" {
			n.ManagerStatus = manager(c.control, false)
		}
		s := Survey{
			Manager: cmp.Or(c.manager, "10.0.0.1:2377"), Addr: netip.MustParseAddrPort("10.0.0.2:2377"),
			Hostname: "ubuntu",
		}
		if got := wasThere(n, machine{name: "web1"}, s); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func TestFreeName(t *testing.T) {
	nodes := []swarm.Node{named("ubuntu"), named("web"), named("web-2")}
	for _, c := range [][3]string{
		{"debian", "web", "debian"}, {"ubuntu", "db", "db"}, {"ubuntu", "web", "web-3"},
		{"ubuntu", "2001:db8::1", "2001-db8--1"},
	} {
		if got := freeName(nodes, c[0], c[1]); got != c[2] {
			t.Errorf("%q: %s", c, got)
		}
	}
}

// Managers that know each other by private addresses are not moved for a newcomer.
func TestReachManagers(t *testing.T) {
	nodes := []swarm.Node{node("a", "0.7", 7, manager("10.0.0.1:2377", true)), node("b", "0.7", 7, nil)}
	in := invitation{nodes, nodes[:1], map[string]machine{"192.0.2.1:2377": {"ssh://ada@a", "a"}}}
	if err := (&adding{role: "worker"}).reachManagers(t.Context(), in, "192.0.2.1:2377"); err != nil {
		t.Error(err)
	}
	err := (&adding{role: "manager"}).reachManagers(t.Context(), in, "192.0.2.1:2377")
	if err == nil || !strings.Contains(err.Error(), "`meshswarm node add --advertise-addr 192.0.2.1 ssh://ada@a`") {
		t.Error(err)
	}
}

func TestLoneData(t *testing.T) {
	on := func(node, name string, away bool) []api.SwarmVolume {
		v := api.SwarmVolume{NodeID: node, Away: away}
		v.Name, v.Driver = name, "local"
		return []api.SwarmVolume{v}
	}
	set := func(s state.VolumeSet) api.Stats {
		s.Volumes = []string{"data"}
		for _, id := range s.Keepers {
			s.Copies = append(s.Copies, state.VolumeCopy{Node: id, Snapshot: "1"})
		}
		return api.Stats{VolumeSets: []*state.VolumeSet{&s}}
	}
	path := func(p state.DataPath) api.Stats {
		return api.Stats{Paths: []state.NodePath{{DataPath: p, NodeID: "n"}}}
	}
	const kept, lost = "db.1.unnamed-abcd1234", "volume data"
	data, copied := on("n", "data", false), state.CopyPolicy{Copies: 1, Every: 1}
	mounted := on("n", "data", false)
	mounted[0].Options = map[string]string{"type": "nfs"}
	for _, c := range []struct {
		name    string
		volumes []api.SwarmVolume
		stats   api.Stats
		want    string
	}{
		{name: "a volume that no service mounts", volumes: data, want: lost},
		{name: "the same name on another node", volumes: slices.Concat(data, on("m", "data", false)), want: lost},
		{name: "another node's", volumes: on("m", "data", false)},
		{name: "a file server's", volumes: mounted},
		{name: "an anonymous one", volumes: on("n", strings.Repeat("a", 64), false)},
		{name: "an empty kept one", volumes: on("n", kept, false)},
		{"a kept one", on("n", kept, false), path(state.DataPath{Volume: kept}), "volume " + kept},
		{"a directory", nil, path(state.DataPath{Kind: state.PathDirectory, Path: "/srv"}), "directory /srv"},
		{"a drain moves it", data, set(state.VolumeSet{Holder: "n", Policy: copied}), ""},
		{"its node is away", on("n", "data", true), set(state.VolumeSet{Holder: "n", Policy: copied}), lost},
		{"no new copies", data, set(state.VolumeSet{Holder: "n", Keepers: []string{"m"}}), lost},
		{"it has moved", data, set(state.VolumeSet{Holder: "m", Former: []state.FormerHolder{{Node: "n"}}}), ""},
		{"a fork", data, set(state.VolumeSet{Former: []state.FormerHolder{{Node: "n", Fork: true}}}), lost},
		{"a copy", on("m", "data", false), set(state.VolumeSet{Holder: "m", Keepers: []string{"n"}}), ""},
		{"the last copy", on("m", "data", true), set(state.VolumeSet{Holder: "m", Keepers: []string{"n"}}), lost},
		{"one of two copies", nil, set(state.VolumeSet{Holder: "m", Keepers: []string{"n", "o"}}), ""},
	} {
		if got := strings.Join(loneData("n", c.volumes, c.stats), ", "); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// The node that a reinstalled machine had is removed only if no data goes with it.
func TestReplace(t *testing.T) {
	for holder, want := range map[string]string{"old": "has the only copy of volume data", "other": "<nil>"} {
		dir := t.TempDir()
		volumes := `{"Volumes":[{"Name":"data","NodeID":"` + holder + `","Away":true}]}`
		if err := errors.Join(os.MkdirAll(dir+"/GET/meshswarm", 0o700), os.MkdirAll(dir+"/DELETE/nodes", 0o700),
			os.WriteFile(dir+"/DELETE/nodes/old.json", nil, 0o600),
			os.WriteFile(dir+"/GET"+api.RouteStats.Path+".json", []byte("{}"), 0o600),
			os.WriteFile(dir+"/GET"+api.RouteVolumes.Path+".json", []byte(volumes), 0o600)); err != nil {
			t.Fatal(err)
		}
		server, err := nodetest.Start(dir+"/s", dir)
		if err != nil {
			t.Fatal(err)
		}
		defer server.Stop()
		a := adding{Program: &command.Program{Out: io.Discard, Err: io.Discard}}
		if a.swarm, err = command.DialHost("unix://" + dir + "/s"); err != nil {
			t.Fatal(err)
		}
		defer a.swarm.Close()
		err = a.replace(t.Context(), machine{name: "web"}, swarm.Node{ID: "old"})
		removed := strings.Contains(string(server.Take()), "DELETE")
		if !strings.Contains(fmt.Sprint(err), want) || removed != (err == nil) {
			t.Errorf("a volume on %s: removed %t, %v", holder, removed, err)
		}
	}
}
