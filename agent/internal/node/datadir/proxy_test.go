package datadir

import (
	"os"
	"testing"
)

func TestCarryProxy(t *testing.T) {
	dir := t.TempDir()
	for _, start := range []struct {
		name string
		env  map[string]string
		want string
	}{
		{"without any", nil, " "},
		{"from a login", map[string]string{"https_proxy": "http://p.test", "NO_PROXY": "a,b"}, "http://p.test a,b"},
		{"in the unit", nil, "http://p.test a,b"},
		{"switched off", map[string]string{"https_proxy": ""}, " "},
		{"in the unit again", nil, " "},
	} {
		for _, name := range proxyVariables {
			t.Setenv(name, start.env[name])
			if _, given := start.env[name]; !given {
				_ = os.Unsetenv(name)
			}
		}
		err := CarryProxy(dir)
		if got := os.Getenv("https_proxy") + " " + os.Getenv("NO_PROXY"); err != nil || got != start.want {
			t.Errorf("%s: %q, %v", start.name, got, err)
		}
	}
}
