package local

import (
	"strings"
	"testing"
)

func TestUnitNames(t *testing.T) {
	const slice = "/user.slice/user-1000.slice"
	for groups, want := range map[string]string{
		"":                                   "",
		"0::/\n":                             "",
		"0::/system.slice/cron.service\n":    "cron.service",
		"0::" + slice + "/session-3.scope\n": "session-3.scope",
		"0::" + slice + "/user@1000.service/app.slice/meshswarm.service\n":  "user@1000.service meshswarm.service",
		"0::/system.slice/docker-1.scope/system.slice/cron.service\n":       "docker-1.scope",
		"4:memory:/other/long/x.service\n1:name=systemd:/a.service\n0::/\n": "a.service",
	} {
		if got := strings.Join(unitNames(groups), " "); got != want {
			t.Errorf("%q: got %q, want %q", groups, got, want)
		}
	}
}
