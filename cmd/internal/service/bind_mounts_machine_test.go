package service

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

func TestMountFlagOnALaptop(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ system, source, note, refusal string }{
		{"darwin", "./data", "", "mount at /data: /"},
		{"darwin", "~/data", "", "~/data is a path of this machine"},
		{"windows", `C:\data`, "", `C:\data is a path of this machine`},
		{"windows", "/var/log", "", ""},
		{"darwin", "{{.Service.Name}}", "", ""},
		{"linux", "./data", "is not sent to the swarm", ""},
		{"linux", "/var/log", "", ""},
	} {
		var flag flags.MountOption
		if err := flag.Set("type=bind,target=/data,source=" + c.source); err != nil {
			t.Fatal(err)
		}
		var said strings.Builder
		err := checkMounts(&command.Program{Err: &said}, compose.Machine{System: c.system, Remote: true}, flag.Value())
		if (err != nil) != (c.refusal != "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) ||
			(said.Len() > 0) != (c.note != "") || !strings.Contains(said.String(), c.note) {
			t.Errorf("%s on %s: %q, %v", c.source, c.system, &said, err)
		}
	}
}
