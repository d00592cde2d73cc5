package imagename

import (
	"strings"
	"testing"
)

var pinned = "@sha256:" + strings.Repeat("a", 64)

func TestIn(t *testing.T) {
	for _, c := range []struct{ stack, name, want string }{
		{"shop", "web", "meshswarm.alt/shop/web.alt:latest"},
		{"shop", "docker.io/library/postgres:15", "meshswarm.alt/shop/postgres.alt:15"},
		{"shop", "shop/web:1", "meshswarm.alt/shop/shop/web.alt:1"},
		{"shop", "Reg.example:5000/a/b:V1", "meshswarm.alt/shop/reg.example_5000/a/b.alt:V1"},
		{"shop", "[fd00::1]:5000/a", "meshswarm.alt/shop/fd00_1_5000/a.alt:latest"},
		{"shop", "meshswarm.alt/shop/web.alt", "meshswarm.alt/shop/web.alt:latest"},
		{"shop", "meshswarm.alt/shop/web:1", "meshswarm.alt/shop/web.alt:1"},
		{"shop", "web.alt:1", "meshswarm.alt/shop/web.alt.alt:1"},
		{"shop_eu", "web:1", "meshswarm.alt/shop_eu/web.alt:1"},
		{"Shop", "web:1", "meshswarm.alt/x.53686f70/web.alt:1"},
		{"a-_b", "web:1", "meshswarm.alt/x.612d5f62/web.alt:1"},
		{"shop/eu", "web:1", "meshswarm.alt/x.73686f702f6575/web.alt:1"},
		{"shop", "meshswarm.alt/shop_eu/web.alt:1", ""},
		{"shop", "MESHSWARM.alt/shop/web.alt:1", ""},
		{"shop", "shared.meshswarm.alt/web.alt:1", ""},
		{"shop", "web:1" + pinned, ""},
		{"shop", "../web", ""},
		{"shop", strings.Repeat("a", 64), ""},
		{"", "web", ""},
	} {
		got, err := In(c.stack, c.name)
		if got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("In(%q, %q) = %q, %v, want %q", c.stack, c.name, got, err, c.want)
		}
	}
}

func TestKindsOfNames(t *testing.T) {
	for _, c := range []struct {
		name, stack      string
		shared, reserved bool
	}{
		{name: "meshswarm.alt/shop/web.alt:1" + pinned, stack: "shop", reserved: true},
		{name: "meshswarm.alt/shop_eu/web.alt", stack: "shop_eu", reserved: true},
		{name: "meshswarm.alt/x.53686f70/web.alt", stack: "Shop", reserved: true},
		{name: "meshswarm.alt/x.73686f70/web.alt", reserved: true}, // "shop" has one spelling
		{name: "meshswarm.alt/shop/postgres:15", reserved: true},   // Podman would find it as postgres:15
		{name: "meshswarm.alt/shop:1", reserved: true},
		{name: "meshswarm.alt:443/shop/web", reserved: true},
		{name: "Meshswarm.alt/shop/web.alt", reserved: true},
		{name: "shared.meshswarm.alt/shop/web.alt", shared: true, reserved: true},
		{name: "meshswarm.alt.example/shop/web"},
		{name: "example.org/meshswarm.alt/shop/web.alt"},
		{name: "shop/web"},
	} {
		if StackOf(c.name) != c.stack || IsShared(c.name) != c.shared || IsReserved(c.name) != c.reserved {
			t.Errorf("%s: stack %q, shared %t, reserved %t", c.name, StackOf(c.name), IsShared(c.name),
				IsReserved(c.name))
		}
	}
}

// FuzzIn: no name leads out of its stack.
func FuzzIn(f *testing.F) {
	f.Add("shop", "web:1")
	f.Add("Shop/../x", "[::1]:5/a/b")
	f.Add("x.53686f70", "meshswarm.alt/x.53686f70/web.alt")
	f.Fuzz(func(t *testing.T, stack, name string) {
		if own, err := In(stack, name); err == nil && StackOf(own) != stack {
			t.Errorf("In(%q, %q) = %q, which is in %q", stack, name, own, StackOf(own))
		}
	})
}

func TestPlain(t *testing.T) {
	for text, want := range map[string]string{
		"meshswarm.alt/shop/acme/web.alt:1-3fa9c1d2e4b5":                   "acme/web:1-3fa9c1d2e4b5",
		"shared.meshswarm.alt/redis.alt:7, meshswarm.alt/x.53/a.alt.alt:1": "redis:7, a.alt:1",
		"example.org/web.alt:1":                                            "example.org/web.alt:1",
	} {
		if got := Plain(text); got != want {
			t.Errorf("Plain(%q) = %q, want %q", text, got, want)
		}
	}
}
