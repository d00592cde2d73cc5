package house

import (
	"regexp"
	"slices"
	"testing"
)

// forbidden lists modules that only some layers may import. Of WireGuard, netstack may only use the device interface
// that it shares with mesh. The last two would pull Docker's whole engine into the program.
var forbidden = []struct {
	what   *regexp.Regexp
	layers []string
}{
	{regexp.MustCompile(`^github\.com/hashicorp/raft(-.*)?(/|$)`), []string{"raft"}},
	{regexp.MustCompile(`^gvisor\.dev/`), []string{"netstack", "engine"}},
	{regexp.MustCompile(`^golang\.zx2c4\.com/wireguard/tun$`), []string{"mesh", "netstack"}},
	{regexp.MustCompile(`^golang\.zx2c4\.com/wireguard(/([^t]|t[^u]).*)?$`), []string{"mesh"}},
	{regexp.MustCompile(`^github\.com/docker/docker/api/server$`), nil},
	{regexp.MustCompile(`^github\.com/docker/docker/(libnetwork|daemon)(/|$)`), nil},
}

func TestForbiddenImports(t *testing.T) {
	order := layers(t)
	for _, s := range sources(t) {
		if s.integrationTest() {
			continue
		}

		layer := layerOf(order, s.dir())
		for _, imported := range s.imports() {
			if !permitted(layer, imported) {
				t.Errorf("%s imports %s, which %s must not", s.path, imported, layer)
			}
		}
	}
}

func permitted(layer, imported string) bool {
	for _, f := range forbidden {
		if f.what.MatchString(imported) && !slices.Contains(f.layers, layer) {
			return false
		}
	}
	return true
}

// TestDoublesAreForTests: only tests import the packages whose names end in "test".
func TestDoublesAreForTests(t *testing.T) {
	for _, s := range sources(t) {
		for _, imported := range s.ownImports() {
			if isDouble(imported) && !s.forTests() {
				t.Errorf("%s imports the test double %s", s.path, imported)
			}
		}
	}
}
