package build

import (
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/netstack/firewall"
)

func newFirewall() *firewall.Firewall { return firewall.New(slog.New(slog.DiscardHandler)) }

// The node's proxy would take a confined build to private addresses.
func TestPublicOnlyBuild(t *testing.T) {
	n := newNode(t)
	n.cfg.PullOptions = func() (imagestore.PullOptions, error) {
		return imagestore.PullOptions{Proxy: &httpproxy.Config{HTTPSProxy: "http://proxy.test:3128"}}, nil
	}
	n.cfg.Firewall = newFirewall
	built := n.must("egress=public", "Dockerfile=FROM scratch\nRUN write a")
	hasProxy := slices.ContainsFunc(n.runs[0].Env, func(entry string) bool { return strings.Contains(entry, "proxy") })
	if n.runs[0].Filter.List() == nil || hasProxy || !strings.Contains(built.output, "only public addresses") {
		t.Errorf("%+v\n%s", n.runs[0], built.output)
	}
	n.must("", "Dockerfile=FROM scratch\nRUN write b")
	if n.runs[1].Filter.List() != nil {
		t.Error("the next build is confined, too")
	}
}

// The test asks only the filter, and connects nowhere.
func TestExtraHostsOpenTheMachine(t *testing.T) {
	addrs, err := net.InterfaceAddrs()
	if err != nil || len(addrs) == 0 {
		skiptest.Lacks(t, "this machine lists no addresses: %v", err)
	}
	own := netip.MustParsePrefix(addrs[0].String()).Addr()
	database := firewall.Destination{To: netip.AddrPortFrom(own, 5432)}

	const gateway = "extrahosts=db:host-gateway"
	for options, want := range map[string]firewall.MachineVerdict{
		"":                      firewall.MachineRefused,
		gateway:                 firewall.MachineAllowed,
		gateway + "&stack=shop": firewall.MachineRefused,
		gateway + "&stack=shop&approvedhosts=host-gateway": firewall.MachineAllowed,
	} {
		n := newNode(t)
		n.cfg.Firewall = newFirewall
		if strings.Contains(options, "stack") {
			options += "&t=meshswarm.alt/shop/web.alt"
		}

		n.must(options, "Dockerfile=FROM scratch\nRUN write a")
		if got := n.runs[0].Filter.CheckMachine("tcp", database); got != want {
			t.Errorf("with %q, the verdict is %d, want %d", options, got, want)
		}
	}
}
