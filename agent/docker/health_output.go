package docker

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
)

// maxHealthOutput is how many bytes of a health check's output a task's error has.
const maxHealthOutput = 240

// unhealthyError returns errUnhealthy with the end of what the last failed health check printed, in one line. The
// state must be from before the container was stopped, because that makes a running check fail, too.
func unhealthyError(st *container.State) error {
	if st.Health == nil {
		return errUnhealthy
	}
	for _, check := range slices.Backward(st.Health.Log) {
		if check == nil || check.ExitCode == 0 {
			continue
		}
		out := strings.Join(strings.Fields(check.Output), " ")
		if over := len(out) - maxHealthOutput; over > 0 {
			out = "…" + strings.ToValidUTF8(out[over:], "")
		}
		if out == "" {
			return fmt.Errorf("%w: the health check exited with %d and printed nothing", errUnhealthy, check.ExitCode)
		}
		return fmt.Errorf("%w: the health check exited with %d: %s", errUnhealthy, check.ExitCode, out)
	}
	return errUnhealthy
}
