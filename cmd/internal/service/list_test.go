package service

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestServicePorts(t *testing.T) {
	port := func(protocol swarm.PortConfigProtocol, published, target uint32) swarm.PortConfig {
		return swarm.PortConfig{Protocol: protocol, PublishedPort: published, TargetPort: target,
			PublishMode: swarm.PortConfigPublishModeIngress}
	}
	for _, c := range []struct {
		name  string
		ports []swarm.PortConfig
		want  string
	}{
		{"none", nil, ""},
		{"one", []swarm.PortConfig{port("tcp", 8080, 80)}, "*:8080->80/tcp"},
		{"run", []swarm.PortConfig{port("tcp", 81, 81), port("tcp", 80, 80), port("tcp", 82, 82)},
			"*:80-82->80-82/tcp"},
		{"one target", []swarm.PortConfig{port("tcp", 80, 80), port("tcp", 81, 80)}, "*:80-81->80/tcp"},
		{"run, then back", []swarm.PortConfig{port("tcp", 80, 80), port("tcp", 81, 81), port("tcp", 82, 80)},
			"*:80-81->80-81/tcp, *:82->80/tcp"},
		{"one target, then on", []swarm.PortConfig{port("tcp", 80, 80), port("tcp", 81, 80), port("tcp", 82, 81)},
			"*:80-81->80/tcp, *:82->81/tcp"},
		{"gap", []swarm.PortConfig{port("tcp", 80, 80), port("tcp", 82, 82)}, "*:80->80/tcp, *:82->82/tcp"},
		{"protocols", []swarm.PortConfig{port("udp", 53, 53), port("tcp", 53, 53)}, "*:53->53/tcp, *:53->53/udp"},
		{"host mode is not shown", []swarm.PortConfig{{Protocol: "tcp", PublishedPort: 1, TargetPort: 1,
			PublishMode: "host"}}, ""},
	} {
		row := Row{s: swarm.Service{Endpoint: swarm.Endpoint{Ports: c.ports}}}
		if got := row.Ports(); got != c.want {
			t.Errorf("%s: %q, not %q", c.name, got, c.want)
		}
	}
}

func TestShortImage(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("a", 64)
	for in, want := range map[string]string{
		"nginx": "nginx", "docker.io/library/nginx:1" + digest: "nginx:1",
		"r.example:5000/a/b:2": "r.example:5000/a/b:2",
		"nginx" + digest:       "nginx" + digest, "UPPER": "UPPER", "": "",
	} {
		if got := shortImage(in); got != want {
			t.Errorf("%q: %q, not %q", in, got, want)
		}
	}
}
