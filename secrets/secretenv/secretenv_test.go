package secretenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestMain(m *testing.M) {
	Main()
	os.Exit(m.Run())
}

func TestRun(t *testing.T) {
	show := []string{"sh", "-c", `printf '<%s> %s' "$KEY" "$(env | grep -c _MESHSWARM_SECRET_)"`}
	longest := strings.Repeat("a", maxVariable-len("KEY=\x00"))
	overridden, own := Exec(show, []string{"KEY=own"})
	for name, c := range map[string]struct {
		content      string
		command, env []string
		want         string
		code         int
	}{
		"final newlines":    {content: " a\nb=\xff \n\n", command: Command(show), want: "< a\nb=\xff > 0"},
		"the image's value": {content: "a", command: Command(show), env: []string{"KEY=old"}, want: "<a> 0"},
		"a health check":    {content: "a", command: strings.Fields(strings.Join(Check(show), " ")), want: "<a> 0"},
		"an exec's value":   {content: "a", command: overridden, env: own, want: "<own> 0"},
		"the longest":       {content: longest, command: Command([]string{"true"})},
		"too long":          {content: longest + "a", command: Command(show), want: "KiB", code: 126},
		"a NUL":             {content: "a\x00", command: Command(show), want: "NUL", code: 126},
		"no such command":   {content: "a", command: Command([]string{"missing"}), want: "not found", code: 127},
		"no command":        {content: "a", command: Command(nil), want: "usage", code: 126},
	} {
		file := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(file, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command("/proc/self/exe")
		cmd.Args, cmd.Env = c.command, append([]string{"PATH=" + os.Getenv("PATH"), Variable("KEY", file)}, c.env...)
		out, err := cmd.CombinedOutput()
		if !strings.Contains(string(out), c.want) || cmd.ProcessState.ExitCode() != c.code {
			t.Errorf("%s: %q, %v; want %q and exit code %d", name, out, err, c.want, c.code)
		}
	}
}
