package local

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/proxyenv"
)

func TestUnescapedProxyPassword(t *testing.T) {
	const unescaped = "http://ada:canary@t/canary@p.test:3128"
	for name, c := range map[string]struct {
		variable, value              string
		hasRun, isRefused, isIgnored bool
	}{
		"escaped":             {variable: "HTTPS_PROXY", value: "http://ada:canary%2F@p.test"},
		"a new node":          {variable: "https_proxy", value: unescaped, isRefused: true},
		"a node that has run": {variable: "HTTPS_PROXY", value: unescaped, hasRun: true, isIgnored: true},
		"only for builds":     {variable: "HTTP_PROXY", value: unescaped, isIgnored: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(c.variable, c.value)
			var out strings.Builder
			o := NewUpOptions()
			o.DataDir = t.TempDir()
			if c.hasRun {
				if err := os.WriteFile(filepath.Join(o.DataDir, "node.json"), []byte("{}"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			err := checkProxy(&command.Program{Err: &out}, o)
			_, isSet := os.LookupEnv(c.variable)
			warns := strings.Contains(out.String(), "percent-encode")
			if errors.Is(err, proxyenv.ErrUnescaped) != c.isRefused || isSet == c.isIgnored || warns != c.isIgnored {
				t.Errorf("%v, still set: %t, output %q", err, isSet, &out)
			}
			if err != nil {
				out.WriteString(err.Error())
			}
			if strings.Contains(out.String(), "canary") {
				t.Errorf("the password is shown: %s", &out)
			}
		})
	}
}
