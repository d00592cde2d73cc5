package executor

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

func TestResolvConf(t *testing.T) {
	machine := []string{"lan.example"}
	servers := []string{"192.0.2.53", "192.0.2.54"}
	for name, tt := range map[string]struct {
		dns   *swarm.DNSConfig
		alone bool
		want  string
	}{
		"plain": {want: "search lan.example\nnameserver 127.0.0.11\noptions ndots:0\n"},
		"own domains": {
			dns:  &swarm.DNSConfig{Search: []string{"a.example", "b.example"}},
			want: "search a.example b.example\nnameserver 127.0.0.11\noptions ndots:0\n",
		},
		"no domains": {
			dns:  &swarm.DNSConfig{Search: []string{"."}},
			want: "nameserver 127.0.0.11\noptions ndots:0\n",
		},
		"other options": {
			dns:  &swarm.DNSConfig{Options: []string{"rotate"}},
			want: "search lan.example\nnameserver 127.0.0.11\noptions ndots:0 rotate\n",
		},
		"own ndots": {
			dns:  &swarm.DNSConfig{Options: []string{"ndots:2"}},
			want: "search lan.example\nnameserver 127.0.0.11\noptions ndots:2\n",
		},
		"own servers": {
			dns:  &swarm.DNSConfig{Nameservers: servers},
			want: "search lan.example\nnameserver 127.0.0.11\noptions ndots:0\n",
		},
		"alone": {alone: true, want: "search lan.example\nnameserver 127.0.0.11\noptions ndots:0\n"},
		"alone, servers": {
			dns:   &swarm.DNSConfig{Nameservers: servers},
			alone: true,
			want:  "search lan.example\nnameserver 192.0.2.53\nnameserver 192.0.2.54\n",
		},
		"alone, and ndots": {
			dns:   &swarm.DNSConfig{Nameservers: servers[:1], Options: []string{"ndots:2"}},
			alone: true,
			want:  "search lan.example\nnameserver 192.0.2.53\noptions ndots:2\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := resolvConf(tt.dns, machine, tt.alone); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

// host-gateway is an address of the machine, whatever gateway the engine reports.
func TestPickGateway(t *testing.T) {
	eth, docker0 := netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("172.17.0.1")
	public := netip.MustParseAddr("203.0.113.7")
	bridge := []network.IPAMConfig{{Subnet: "172.17.0.0/16"}}
	withGateway := []network.IPAMConfig{{Subnet: "172.17.0.0/16", Gateway: "172.17.0.1"}}
	for name, tt := range map[string]struct {
		own    []netip.Addr
		bridge []network.IPAMConfig
		known  netip.Addr
		want   netip.Addr
	}{
		"a fresh engine, without gateway": {[]netip.Addr{eth, docker0}, bridge, eth, docker0},
		"a rootless engine":               {[]netip.Addr{public, eth}, withGateway, eth, eth},
		"behind a router":                 {[]netip.Addr{eth}, nil, public, eth},
	} {
		t.Run(name, func(t *testing.T) {
			if got := pickGateway(tt.own, tt.bridge, tt.known); got != tt.want {
				t.Errorf("got %s, want %s", got, tt.want)
			}
		})
	}
}

// Programs without root may listen on low ports, unless the service has another setting.
func TestLowPorts(t *testing.T) {
	const key = "net.ipv4.ip_unprivileged_port_start"
	if got := netSysctls(nil, sandbox.Spec{})[key]; got != "0" {
		t.Errorf("by itself it is %q", got)
	}
	if got := netSysctls(map[string]string{key: "1024"}, sandbox.Spec{})[key]; got != "1024" {
		t.Errorf("the service's is %q", got)
	}
	c := assemble(Config{}).controller(state.AssignedTask{})
	for own, want := range map[string]string{network.NetworkBridge: "0", network.NetworkHost: ""} {
		var h container.HostConfig
		c.joinOwnNetwork(own, &swarm.ContainerSpec{}, &container.Config{}, &h)
		if got := h.Sysctls[key]; got != want {
			t.Errorf("in the network %s it is %q", own, got)
		}
	}
}

func TestSearchDomains(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	if got := SearchDomains(path); got != nil {
		t.Errorf("no file: %q", got)
	}
	text := "# search no.example\ndomain old.example\nnameserver 192.0.2.1\nsearch a.example b.example\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := SearchDomains(path); !slices.Equal(got, []string{"a.example", "b.example"}) {
		t.Errorf("got %q", got)
	}
}

// Mounts of the service replace the node's files.
func TestEtcMounts(t *testing.T) {
	sb := &taskSandbox{dirs: assemble(Config{Dir: "/data"}).dirs, id: "t"}
	own := []mount.Mount{{Type: mount.TypeBind, Source: "/own", Target: "/etc/hosts/"}}
	got := sb.etcMounts(&swarm.ContainerSpec{Mounts: own, ReadOnly: true}, nil)
	want := []mount.Mount{
		{Type: mount.TypeBind, Source: "/data/sandboxes/t/hostname", Target: "/etc/hostname", ReadOnly: true},
		{Type: mount.TypeBind, Source: "/data/sandboxes/t/resolv.conf", Target: "/etc/resolv.conf", ReadOnly: true},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
	var plain, labelled container.HostConfig
	mountEtcFiles(&plain, got, system.Info{SecurityOptions: []string{"name=seccomp,profile=default"}})
	mountEtcFiles(&labelled, got, system.Info{SecurityOptions: []string{"name=selinux"}})
	binds := []string{
		"/data/sandboxes/t/hostname:/etc/hostname:ro,z",
		"/data/sandboxes/t/resolv.conf:/etc/resolv.conf:ro,z",
	}
	if !slices.Equal(plain.Mounts, want) || plain.Binds != nil || labelled.Mounts != nil ||
		!slices.Equal(labelled.Binds, binds) {
		t.Errorf("mounted %+v and %+v", plain, labelled)
	}
}
