package parent

import (
	"fmt"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// A parent starts agents of later versions, and executes their program as the next parent.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "state", goldentest.JSON[state]())
	goldentest.Check(t, "message", goldentest.JSON[message]())
	goldentest.CheckWords(t, map[string]any{
		"_MESHSWARM_PARENT": parentEnv, "_MESHSWARM_AGENT": agentEnv, "1": Protocol,
		"[3 4 5]": fmt.Sprint([]int{ReadyFD, controlFD, lockFD}),
		"first":   kindFirst, "next": kindNext, "hand-over": kindHandOver, "take-over": kindTakeOver,
		"outcome": kindOutcome, "stop": kindStop, "reload": kindReload, "upgrade": kindUpgrade,
		"started": kindStarted, "took-over": kindTookOver, "healthy": kindHealthy, "failed": kindFailed,
	})
}
