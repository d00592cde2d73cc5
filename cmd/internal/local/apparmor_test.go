package local

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/engine/apparmor"
)

func TestExplainAppArmor(t *testing.T) {
	const ok, limited, program = api.FindingOK, api.FindingLimited, "/there/meshswarm"
	const nodeRuns, noNode = true, false
	tasks, both := installProfile(apparmor.Profile, taskProfileFile), installProfiles(program)
	for name, c := range map[string]struct {
		err               error
		label             string
		uid               int
		state, found, fix string
	}{
		"loaded":              {nil, "meshswarm (unconfined)", 1000, ok, "new tasks run in", ""},
		"Debian":              {apparmor.ErrNotLoaded, "unconfined", 1000, limited, "is not loaded", tasks},
		"the earlier profile": {apparmor.ErrNotLoaded, "meshswarm (unconfined)", 1000, limited, "version 0.5", tasks},
		"root":                {apparmor.ErrNotLoaded, "unconfined", 0, limited, "its log says why", tasks},
		"stacked":             {apparmor.ErrStacked, "unconfined", 1000, limited, "restarted", both},
		"the owner's profile": {nil, "strict (enforce)", 1000, ok, "strict (enforce) also apply", ""},
		"unknown":             {errors.New("odd"), "unconfined", 0, limited, "odd, so", ""},
	} {
		got := explainAppArmor(c.err, c.label, program, c.uid, nodeRuns)
		fixIsRight := got.Fix == c.fix && got.ForRoot == (c.fix != "")
		if got.State != c.state || !strings.Contains(got.Found, c.found) || !fixIsRight {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if got := explainAppArmor(apparmor.ErrNotLoaded, "unconfined", program, 0, noNode); got.State != ok {
		t.Errorf("root before the first start: %+v", got)
	}
}

func TestGuideHasTheProfiles(t *testing.T) {
	text, err := os.ReadFile("../../../docs/reference/rootless.md")
	if err != nil {
		t.Fatal(err)
	}
	guide := strings.Join(strings.Fields(string(text)), " ")
	for file, profile := range map[string]string{
		programProfileFile: programProfile("/usr/bin/meshswarm"), taskProfileFile: apparmor.Profile,
	} {
		if want := strings.Replace(installProfile(profile, file), " &&", "", 1); !strings.Contains(guide, want) {
			t.Errorf("the guide lacks: %s", want)
		}
	}
}
