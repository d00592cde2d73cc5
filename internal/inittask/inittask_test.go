package inittask

import (
	"go/build"
	"os"
	"regexp"
	"slices"
	"testing"
)

func TestPackageOf(t *testing.T) {
	for function, want := range map[string]string{
		"os.init":                               "os",
		"net/netip.init.0":                      "net/netip",
		"vendor/golang.org/x/net/idna.init":     "vendor/golang.org/x/net/idna",
		"golang.org/x/sys/unix.map.init.0":      "golang.org/x/sys/unix",
		"example.com/semconv/v1%2e37%2e0.init":  "example.com/semconv/v1%2e37%2e0",
		"example.com/semconv/v1.40.0/http.init": "example.com/semconv/v1.40.0/http",
	} {
		if got := packageOf(function); got != want {
			t.Errorf("packageOf(%q) = %q, want %q", function, got, want)
		}
	}
}

// Raising the version in go.mod must not turn this package off, together with the tests of its effect.
func TestKnowsTheRequiredGo(t *testing.T) {
	module, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	required := "go" + string(regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindSubmatch(module)[1])

	asRequired := build.Default
	asRequired.ReleaseTags = asRequired.ReleaseTags[:slices.Index(asRequired.ReleaseTags, required)+1]

	for dir, name := range map[string]string{".": "tasks.go", "../../cmd/meshswarm": "slim_test.go"} {
		asRequired.GOOS = "linux"
		if built, err := asRequired.MatchFile(dir, name); err != nil || !built {
			t.Errorf("%s leaves out %s (%v): check the runtime's fields, and raise the constraint", required, name, err)
		}
	}
}
