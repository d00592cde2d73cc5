package build

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/engine/imagestore"
)

// Steps get the node's proxy, but no Dockerfile can put it into an image, and a change of it keeps the cache.
func TestNodesProxy(t *testing.T) {
	const file = "Dockerfile=FROM scratch\nARG http_proxy\nENV http_proxy=$http_proxy\nRUN write a"
	n := newNode(t)
	build := func(proxy string) result {
		n.cfg.PullOptions = func() (imagestore.PullOptions, error) {
			return imagestore.PullOptions{Proxy: &httpproxy.Config{HTTPSProxy: proxy}}, nil
		}
		return n.must("", file)
	}
	const proxy = "http://me:canary@proxy.test:3128"
	first := build(proxy)
	isPlain := func(entry string) bool { return strings.HasPrefix(entry, "http_proxy=") }
	env := n.runs[0].Env
	i := slices.IndexFunc(env, isPlain)
	if i < 0 || env[i] != "http_proxy="+proxy || !slices.Contains(env, "HTTPS_PROXY="+proxy) {
		t.Errorf("the step's environment is %q", env)
	}
	if !strings.Contains(first.output, "proxy.test:3128") || strings.Contains(first.output, "canary") {
		t.Errorf("the output is %q", first.output)
	}
	if second := build("http://other.test"); second.id != first.id || len(n.runs) != 1 {
		t.Errorf("with another proxy, the image is %s instead of %s, after %d runs", second.id, first.id, len(n.runs))
	}
}
