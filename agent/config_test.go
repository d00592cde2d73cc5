package agent

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

func counted(kind string, n int64) swarm.GenericResource {
	return swarm.GenericResource{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: kind, Value: n}}
}

func named(kind, name string) swarm.GenericResource {
	return swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: kind, Value: name}}
}

func TestNewSettings(t *testing.T) {
	base := Config{DataDir: "/d", Socket: "/s", Flags: Flags{Hostname: "h"}}
	tests := map[string]struct {
		change func(*Config)
		err    string
		check  func(settings) bool
	}{
		"defaults on loopback": {
			change: func(c *Config) { c.ListenAddr = "127.0.0.2" },
			check: func(s settings) bool {
				return s.listen.String() == "127.0.0.2:2377" && s.advertise == s.listen && s.meshAt.String() == "127.0.0.2:4789"
			},
		},
		"advertise without port takes the listen port": {
			change: func(c *Config) { c.ListenAddr, c.AdvertiseAddr = "0.0.0.0:3000", "192.0.2.7" },
			check:  func(s settings) bool { return s.advertise.String() == "192.0.2.7:3000" },
		},
		"advertise a name": {
			change: func(c *Config) { c.AdvertiseAddr = "localhost:3000" },
			check:  func(s settings) bool { return s.advertise.String() == "127.0.0.1:3000" },
		},
		"advertise an unknown name": {
			change: func(c *Config) { c.AdvertiseAddr = "nowhere.invalid" }, err: "it cannot be looked up",
		},
		"advertise unspecified":  {change: func(c *Config) { c.AdvertiseAddr = "0.0.0.0" }, err: "advertise address must be a non-zero IP address"},
		"listen to a name":       {change: func(c *Config) { c.ListenAddr = "host:2377" }, err: "neither an IP address nor a network interface"},
		"listen on an interface": {change: func(c *Config) { c.ListenAddr = "lo:2377" }, check: func(s settings) bool { return s.listen.String() == "127.0.0.1:2377" }},
		"port out of range":      {change: func(c *Config) { c.ListenAddr = "127.0.0.1:70000" }, err: "1 to 65535"},
		"join without token":     {change: func(c *Config) { c.ListenAddr, c.Join = "127.0.0.1", "a:1" }, err: "go together"},
		"elections without end":  {change: func(c *Config) { c.ElectionTimeout = time.Millisecond }, err: "from 200ms to 1m0s"},
		"publish on a name":      {change: func(c *Config) { c.ListenAddr, c.PublishAddr = "127.0.0.1", "eth0" }, err: "not an IP"},
		"pools overlap": {
			change: func(c *Config) { c.ListenAddr, c.DefaultAddrPool = "127.0.0.1", []string{"10.0.0.0/8", "10.1.0.0/16"} },
			err:    "overlaps",
		},
		"pool too small": {
			change: func(c *Config) { c.ListenAddr, c.DefaultAddrPool = "127.0.0.1", []string{"10.0.0.0/28"} }, err: "at most /24",
		},
		"mask length": {
			change: func(c *Config) {
				c.ListenAddr, c.DefaultAddrPool, c.SubnetSize = "127.0.0.1", []string{"10.0.0.0/28"}, 28
			},
			check: func(s settings) bool { return s.SubnetSize == 28 && len(s.pools) == 1 },
		},
		"mask length out of range": {
			change: func(c *Config) { c.ListenAddr, c.SubnetSize = "127.0.0.1", 30 }, err: "from 8 to 29",
		},
		"resources of two kinds": {
			change: func(c *Config) {
				c.ListenAddr = "127.0.0.1"
				c.GenericResources = []swarm.GenericResource{counted("FPGA", 1), named("GPU", "a"), named("GPU", "b")}
			},
			check: func(s settings) bool { return len(s.GenericResources) == 3 },
		},
		"resource counted and named": {
			change: func(c *Config) {
				c.ListenAddr, c.GenericResources = "127.0.0.1", []swarm.GenericResource{counted("GPU", 1), named("GPU", "a")}
			},
			err: "as a number and by name",
		},
		"resource counted twice": {
			change: func(c *Config) {
				c.ListenAddr, c.GenericResources = "127.0.0.1", []swarm.GenericResource{counted("GPU", 1), counted("GPU", 2)}
			},
			err: "given twice",
		},
		"resource named twice": {
			change: func(c *Config) {
				c.ListenAddr, c.GenericResources = "127.0.0.1", []swarm.GenericResource{named("GPU", "a"), named("GPU", "a")}
			},
			err: "given twice",
		},
		"less than nothing of a resource": {
			change: func(c *Config) {
				c.ListenAddr, c.GenericResources = "127.0.0.1", []swarm.GenericResource{counted("GPU", -1)}
			},
			err: "KIND=NUMBER",
		},
		"no data dir": {change: func(c *Config) { c.DataDir = "" }, err: "data directory"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			c := base
			tt.change(&c)
			s, err := newSettings(c)
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Fatalf("error %v, want one with %q", err, tt.err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if !tt.check(s) {
				t.Errorf("settled to %+v", s)
			}
		})
	}
}

// The node's flags take precedence over its engine's list of a kind of resource.
func TestMergeResources(t *testing.T) {
	got := mergeResources([]swarm.GenericResource{counted("GPU", 4)},
		[]swarm.GenericResource{named("GPU", "a"), named("FPGA", "x"), named("FPGA", "y")})
	if d := cmp.Diff([]swarm.GenericResource{counted("GPU", 4), named("FPGA", "x"), named("FPGA", "y")}, got); d != "" {
		t.Error(d)
	}
}

// TestPortsTaken: a new swarm whose ports are taken is not begun, and every port in the way is named.
func TestPortsTaken(t *testing.T) {
	control, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer control.Close()
	mesh, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mesh.Close()
	port := netip.MustParseAddrPort(mesh.LocalAddr().String()).Port()
	for name, c := range map[string]struct {
		cfg     Config
		control bool // the control port is named, too
	}{
		"create":                  {cfg: Config{}, control: true},
		"join with a chosen port": {cfg: Config{Join: "127.0.0.1:1", Token: "SWMTKN-1-a-b"}},
	} {
		cfg := c.cfg
		cfg.Socket = filepath.Join(t.TempDir(), "s")
		cfg.DataDir, cfg.ListenAddr, cfg.DataPathPort, cfg.Logger = t.TempDir(), control.Addr().String(), port, slog.New(slog.DiscardHandler)
		_, _, err := becomeMember(t.Context(), &order{cfg: cfg})
		if err == nil || !strings.Contains(err.Error(), "--data-path-port") || strings.Contains(err.Error(), "--listen-addr") != c.control {
			t.Errorf("%s: %v", name, err)
		}
		if left, err := os.ReadDir(cfg.DataDir); err != nil || len(left) > 0 {
			t.Errorf("%s: left in the data directory: %v, %v", name, left, err)
		}
	}
}

// TestMemberWaitsForItsNetwork: after a machine's start its addresses may come later than the node. Only a member waits
// for them: at a first start a person reads what is wrong.
func TestMemberWaitsForItsNetwork(t *testing.T) {
	for _, listen := range []string{"192.0.2.77:2377", "nosuch0:2377"} {
		for _, member := range []bool{true, false} {
			cfg := Config{DataDir: t.TempDir(), Socket: "/s", Logger: slog.New(slog.DiscardHandler)}
			cfg.ListenAddr = listen
			if member {
				if err := secretstest.Identity(t, secretstest.Authority(t), "n1", secrets.RoleWorker).Save(filepath.Join(cfg.DataDir, certDir)); err != nil {
					t.Fatal(err)
				}
			}
			_, _, err := becomeMember(t.Context(), &order{cfg: cfg})
			var waits *notYet
			if err == nil || errors.As(err, &waits) != member {
				t.Errorf("listen at %s, member %t: %v", listen, member, err)
			}
		}
	}
}
