package build

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/agent/engine/images"
)

// The node's proxy would take a confined build to private addresses.
func TestPublicOnlyBuild(t *testing.T) {
	n := newNode(t)
	n.cfg.PullOptions = func() (images.PullOptions, error) {
		return images.PullOptions{Proxy: &httpproxy.Config{HTTPSProxy: "http://proxy.test:3128"}}, nil
	}
	n.cfg.IsPublic = func(netip.Addr) bool { return false }
	built := n.must("egress=public", "Dockerfile=FROM scratch\nRUN write a")
	hasProxy := slices.ContainsFunc(n.runs[0].Env, func(entry string) bool { return strings.Contains(entry, "proxy") })
	if !n.runs[0].PublicOnly || hasProxy || !strings.Contains(built.output, "only public addresses") {
		t.Errorf("%+v\n%s", n.runs[0], built.output)
	}
	n.must("", "Dockerfile=FROM scratch\nRUN write b")
	if n.runs[1].PublicOnly {
		t.Error("the next build is confined, too")
	}
}
