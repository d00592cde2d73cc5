package reach

import (
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

var webDefaults = state.WebSettings{HTTPPort: 80, HTTPSPort: 443}

func worker(addr string) swarm.Node {
	return swarm.Node{ID: addr, Status: swarm.NodeStatus{Addr: addr}}
}

func manager(addr string) swarm.Node {
	n := worker(addr)
	n.ManagerStatus = &swarm.ManagerStatus{Addr: net.JoinHostPort(addr, "2377")}
	return n
}

func withWebAddress(n swarm.Node, value string) swarm.Node {
	n.Spec.Labels = map[string]string{state.LabelWebAddress: value}
	return n
}

func service(name string, labels map[string]string, ports ...swarm.PortConfig) swarm.Service {
	s := swarm.Service{ID: name, Endpoint: swarm.Endpoint{Ports: ports}}
	s.Spec.Name, s.Spec.Labels = name, labels
	return s
}

func TestPorts(t *testing.T) {
	const addr = "192.0.2.1"
	hostPort := swarm.PortConfig{PublishedPort: 25, PublishMode: swarm.PortConfigPublishModeHost}
	mailOn := func(node string) []swarm.Task {
		status := swarm.TaskStatus{PortStatus: swarm.PortStatus{Ports: []swarm.PortConfig{hostPort}}}
		return []swarm.Task{{ServiceID: "mail", NodeID: node, Status: status}}
	}
	stopped := service("shop", nil, swarm.PortConfig{PublishedPort: 8080})
	stopped.ServiceStatus = &swarm.ServiceStatus{}
	idleWeb := []port{{80, "sites", true}, {443, "sites", true}}
	for name, c := range map[string]struct {
		node    swarm.Node
		service swarm.Service
		tasks   []swarm.Task
		want    []port
	}{
		"a manager":            {node: manager(addr), want: append([]port{{2377, "other nodes", false}}, idleWeb...)},
		"a worker":             {node: worker(addr), want: idleWeb},
		"a node without sites": {node: withWebAddress(worker(addr), "none")},
		"a site": {
			node: worker(addr), service: service("shop", map[string]string{state.LabelWeb: "example.org:8080"}),
			want: []port{{80, "sites", false}, {443, "sites", false}},
		},
		"a service on port 80": {
			node: worker(addr), service: service("proxy", nil, swarm.PortConfig{PublishedPort: 80}),
			want: []port{{443, "sites", true}, {80, "service proxy", false}},
		},
		"a service without tasks": {
			node: worker(addr), service: stopped, want: append(idleWeb, port{8080, "service shop", true}),
		},
		"UDP": {
			node: worker(addr), service: service("dns", nil, swarm.PortConfig{PublishedPort: 53, Protocol: "udp"}),
			want: idleWeb,
		},
		"a port at another address": {
			node: worker(addr), want: idleWeb,
			service: service("db", map[string]string{state.LabelPublish + "5432/tcp": "127.0.0.1"},
				swarm.PortConfig{PublishedPort: 5432}),
		},
		"host mode here": {
			node: worker(addr), service: service("mail", nil, hostPort), tasks: mailOn(addr),
			want: append(idleWeb, port{25, "service mail", false}),
		},
		"host mode elsewhere": {
			node: worker(addr), service: service("mail", nil, hostPort), tasks: mailOn("other"), want: idleWeb,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := Swarm{web: webDefaults, services: []swarm.Service{c.service}, tasks: c.tasks}
			got := s.ports(c.node, netip.MustParseAddr(addr))
			if diff := cmp.Diff(c.want, got, cmp.AllowUnexported(port{})); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestAddress(t *testing.T) {
	// The first node is the one that is looked for.
	for name, c := range map[string]struct {
		nodes         []swarm.Node
		overSSH, want string
	}{
		"public":           {nodes: []swarm.Node{worker("192.0.2.2")}, want: "192.0.2.2"},
		"labelled":         {nodes: []swarm.Node{withWebAddress(worker("10.0.0.2"), "192.0.2.9")}, want: "192.0.2.9"},
		"the only manager": {[]swarm.Node{manager("10.0.0.1")}, "192.0.2.1", "192.0.2.1"},
		"one of two":       {[]swarm.Node{manager("10.0.0.1"), manager("10.0.0.2")}, "192.0.2.1", ""},
		"in a cloud":       {[]swarm.Node{worker("10.0.0.2"), manager("10.0.0.1")}, "192.0.2.1", ""},
		"in our network":   {[]swarm.Node{worker("10.0.0.2"), manager("10.0.0.1")}, "10.0.0.1", "10.0.0.2"},
		"behind some NAT":  {[]swarm.Node{worker("10.7.0.2"), manager("10.0.0.1")}, "10.0.0.1", ""},
		"never connected":  {[]swarm.Node{worker(""), manager("10.0.0.1")}, "10.0.0.1", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var overSSH []netip.Addr
			if c.overSSH != "" {
				overSSH = append(overSSH, netip.MustParseAddr(c.overSSH))
			}
			want, _ := netip.ParseAddr(c.want)
			s := Swarm{Nodes: c.nodes}
			if got := s.Address(c.nodes[0], overSSH); got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestExplain(t *testing.T) {
	for name, c := range map[string]struct {
		err         error
		idle        bool
		state, want string
	}{
		"open":                {nil, false, api.FindingOK, "answers this computer on TCP 443 (for sites)"},
		"no site yet":         {syscall.ECONNREFUSED, true, api.FindingOK, "answers this computer"},
		"nothing listens":     {syscall.ECONNREFUSED, false, api.FindingLimited, "nothing listens"},
		"the same on Windows": {winsockRefused, false, api.FindingLimited, "nothing listens"},
		"iptables":            {syscall.EHOSTUNREACH, true, api.FindingLimited, "the machine's own firewall"},
		"ip6tables":           {syscall.EACCES, true, api.FindingLimited, "the machine's own firewall"},
		"silence":             {os.ErrDeadlineExceeded, true, api.FindingLimited, "security group"},
		"no route from here":  {syscall.ENETUNREACH, false, api.FindingOK, "not checked: "},
	} {
		t.Run(name, func(t *testing.T) {
			var err error
			if c.err != nil {
				err = &net.OpError{Op: "dial", Err: c.err}
			}
			attempts := []attempt{{port{443, "sites", c.idle}, outcomeOf(err), err}}
			got := new(Swarm).explain(netip.MustParseAddr("192.0.2.1"), attempts, 0)
			if len(got) != 1 || got[0].State != c.state || !strings.Contains(got[0].Found, c.want) {
				t.Errorf("got %+v, want %s with %q", got, c.state, c.want)
			}
		})
	}
}
