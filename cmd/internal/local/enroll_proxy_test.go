package local

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAdoptLoginProxy(t *testing.T) {
	home := t.TempDir()
	const profile = "printf welcome; export https_proxy=http://login.test:3128 no_proxy=.corp UNRELATED=1\n"
	if err := os.WriteFile(filepath.Join(home, ".profile"), []byte(profile), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", home)
	t.Setenv("SHELL", "/bin/sh")
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy"} {
		t.Setenv(name, "")
		_ = os.Unsetenv(name)
	}
	adoptLoginProxy(t.Context())
	if got := os.ExpandEnv("$https_proxy $no_proxy $UNRELATED"); got != "http://login.test:3128 .corp " {
		t.Errorf("without a proxy of its own: %q", got)
	}
	t.Setenv("https_proxy", "")
	adoptLoginProxy(t.Context())
	if got := os.Getenv("https_proxy"); got != "" {
		t.Errorf("with the proxy switched off: %q", got)
	}
}
