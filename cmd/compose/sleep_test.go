package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

func TestSleep(t *testing.T) {
	const wrongTime = "a:1: x-sleep: write a time of at least 1s with its unit"
	for _, c := range []struct{ top, service, want string }{
		{"", "", "label "},
		{"x-sleep: 15m", "", "label 15m"},
		{"x-sleep: 1d", "", "label 24h"},
		{"x-sleep: 1d12h30m", "", "label 36h30m"},
		{"x-sleep: 1d10s", "", "label 24h0m10s"},
		{"x-sleep: 0d", "", wrongTime},
		{"x-sleep: 1w", "", wrongTime},
		{"x-sleep: ${IDLE}", "", "label 2h"},
		{"x-sleep: ${UNSET:-never}", "", "label "},
		{"x-sleep: 15", "", wrongTime},
		{"x-sleep: 500ms", "", wrongTime},
		{"x-sleep: true", "", wrongTime},
		{"x-sleep:", "", wrongTime},
		{"x-slep: 15m", "", "a:1: x-slep has no effect (did you mean x-sleep?)"},
		{"", "x-sleep: 15m", "a:5: service web: x-sleep has no effect in a service: write it at the top level"},
		{"x-sleep: 1m", "network_mode: host", "a:3: service web: it cannot sleep, because it has the network of"},
		{"x-sleep: 1m", "deploy: {endpoint_mode: dnsrr}", "a:3: service web: it cannot sleep"},
		{"x-sleep: 1m", "ports: [{target: 80, published: 80, mode: host}]", "a:3: service web: it cannot sleep"},
		{"x-sleep: 1m", "deploy: {labels: {meshswarm.sleep: 2m}}", "a:3: service web: deploy.labels has"},
	} {
		dir := t.TempDir()
		from := Source{Stack: "shop", Env: []string{"IDLE=2h"}, Files: []string{filepath.Join(dir, "a")}}
		if err := os.WriteFile(from.Files[0], []byte(c.top+"\n"+webLines+c.service+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}

		stack, err := Load(t.Context(), from)
		if err == nil {
			if got := "label " + stack.Services[0].Spec.Labels[state.LabelSleep]; got != c.want {
				t.Errorf("%s, %s: %s, want %s", c.top, c.service, got, c.want)
			}
			continue
		}
		got := strings.ReplaceAll(err.Error(), dir+string(filepath.Separator), "")
		if !strings.HasPrefix(got, c.want) || strings.Contains(got, "\n") {
			t.Errorf("%s, %s: %s, want only %s", c.top, c.service, got, c.want)
		}
	}
}
