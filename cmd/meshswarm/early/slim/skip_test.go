package slim

import "testing"

func TestPackageOf(t *testing.T) {
	for function, want := range map[string]struct {
		path     string
		standard bool
	}{
		"os.init":                               {"os", true},
		"net/netip.init.0":                      {"net/netip", true},
		"vendor/golang.org/x/net/idna.init":     {"vendor/golang.org/x/net/idna", true},
		"golang.org/x/sys/unix.map.init.0":      {"golang.org/x/sys/unix", false},
		"example.com/semconv/v1%2e37%2e0.init":  {"example.com/semconv/v1%2e37%2e0", false},
		"example.com/semconv/v1.40.0/http.init": {"example.com/semconv/v1.40.0/http", false},
	} {
		if path := packageOf(function); path != want.path || isStandard(path) != want.standard {
			t.Errorf("%s: package %s, standard: %v; want %v", function, path, isStandard(path), want)
		}
	}
}
