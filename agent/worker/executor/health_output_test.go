package executor

import (
	"errors"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
)

func TestUnhealthyError(t *testing.T) {
	type log = []*container.HealthcheckResult
	for want, checks := range map[string]log{
		"": nil,
		": the health check exited with 1 and printed nothing": {{ExitCode: 1}},
		": the health check exited with 7: curl: refused": {
			{ExitCode: 1, Output: "earlier"}, {ExitCode: 7, Output: "curl:\n refused\n"}, {Output: "well"},
		},
		": the health check exited with 1: begin" + strings.Repeat("ä", 117) + "…": {
			{ExitCode: 1, Output: "begin" + strings.Repeat("ä", 2000)},
		},
		": the health check exited with 1: KeyError: 'DB' in settings": {
			{ExitCode: 1, Output: "Traceback:\n" + strings.Repeat("  File x\n", 50) +
				"KeyError: 'DB'\n\tin settings\n"},
		},
		": the health check exited with 1: { down" + strings.Repeat(" x", 117) + "…": {
			{ExitCode: 1, Output: "{\n down\n" + strings.Repeat(" x\n", 200) + "}\n"},
		},
	} {
		err := unhealthyError(&container.State{Health: &container.Health{Log: checks}})
		if !errors.Is(err, errUnhealthy) || err.Error() != errUnhealthy.Error()+want {
			t.Errorf("got %q, want the ending %q", err, want)
		}
	}
}
