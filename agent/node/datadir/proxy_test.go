package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// startWith returns the proxy and the exceptions that a start with some variables ends up with.
func startWith(t *testing.T, dir string, env map[string]string) (string, error) {
	for _, name := range proxyVariables {
		t.Setenv(name, env[name])
		if _, given := env[name]; !given {
			_ = os.Unsetenv(name)
		}
	}
	_, isNoMember := os.Stat(filepath.Join(dir, Certs))
	err := CarryProxy(dir, isNoMember != nil)
	return os.Getenv("https_proxy") + " " + os.Getenv("NO_PROXY"), err
}

const lockedProxy = "http://me:canary@p.test"

var login = map[string]string{"https_proxy": lockedProxy, "NO_PROXY": "a,b"}

func TestCarryProxy(t *testing.T) {
	dir := t.TempDir()
	for _, start := range []struct {
		name string
		env  map[string]string
		want string
	}{
		{"without any", nil, " "},
		{"from a login", login, lockedProxy + " a,b"},
		{"in the unit", nil, lockedProxy + " a,b"},
		{"switched off", map[string]string{"https_proxy": ""}, " "},
		{"in the unit again", nil, " "},
	} {
		if got, err := startWith(t, dir, start.env); err != nil || got != start.want {
			t.Errorf("%s: %q, %v", start.name, got, err)
		}
		files, _ := filepath.Glob(filepath.Join(dir, "*"))
		for _, file := range files {
			if text, err := os.ReadFile(file); err != nil || strings.Contains(string(text), "canary") {
				t.Errorf("%s: %s has the password, or is unreadable: %v", start.name, file, err)
			}
		}
	}
	err := DropEarlyProxy(dir)
	if left, _ := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("a member is left with %v: %v", left, err)
	}
}

func TestDamagedEarlyProxy(t *testing.T) {
	for _, file := range []string{earlyProxy, earlyProxyKey} {
		dir := t.TempDir()
		if _, err := startWith(t, dir, login); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(filepath.Join(dir, file), 5); err != nil {
			t.Fatal(err)
		}
		if _, err := startWith(t, dir, nil); err == nil || !strings.Contains(err.Error(), "start with HTTPS_PROXY") {
			t.Errorf("with a damaged %s: %v", file, err)
		}
		if _, err := startWith(t, dir, login); err != nil {
			t.Errorf("the remedy for %s: %v", file, err)
		}
		if got, err := startWith(t, dir, nil); err != nil || got != lockedProxy+" a,b" {
			t.Errorf("after the remedy for %s: %q, %v", file, got, err)
		}
	}
}

// A node may be stopped between its join and the moment when it stores the proxy as a member.
func TestProxyOfNewMember(t *testing.T) {
	dir := t.TempDir()
	if _, err := startWith(t, dir, login); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ written, want string }{{Certs, lockedProxy + " a,b"}, {HTTPProxy, " "}} {
		if err := os.WriteFile(filepath.Join(dir, step.written), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := startWith(t, dir, nil); err != nil || got != step.want {
			t.Errorf("with %s: %q, %v", step.written, got, err)
		}
	}
}
