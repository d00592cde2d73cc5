package compose

import (
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

// Only an address in the file says that a guarded port is open to everybody.
func TestAllAddressesOnPurpose(t *testing.T) {
	for name, c := range map[string]struct{ service, want string }{
		"no address":    {`ports: ["8002:80"]`, ""},
		"the long form": {`ports: [{target: 80, published: "8002"}]`, ""},
		"IPv4":          {`ports: ["0.0.0.0:8002:80"]`, "0.0.0.0"},
		"IPv6":          {`ports: ["[::]:8002:80"]`, "0.0.0.0"},
		"only for UDP":  {`ports: ["8002:80", "0.0.0.0:8002:80/udp"]`, ""},
		"a narrower label": {
			`ports: ["0.0.0.0:8002:80"], deploy: {labels: {meshswarm.publish.8002/tcp: 127.0.0.1}}`, "127.0.0.1",
		},
	} {
		t.Chdir(t.TempDir())
		if err := os.WriteFile("a.yaml", []byte("services: {a: {image: x, "+c.service+"}}"), 0o600); err != nil {
			t.Fatal(err)
		}
		stack, err := Load(t.Context(), Source{Stack: "shop", Files: []string{"a.yaml"}})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		if got := stack.Services[0].Spec.Labels[state.LabelPublish+"8002/tcp"]; got != c.want {
			t.Errorf("%s: the port's address is %q, want %q", name, got, c.want)
		}
	}
}
