package allowlist

import (
	"regexp"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// quoting matches the words after which a message quotes a task's command or its output.
var quoting = lazyregexp.New(strings.Join([]string{
	"create container", "start container", "dockerexec: unhealthy container", state.NotHealthyYet,
	"post_start failed", state.PreStopFailed,
	"the command " + regexp.QuoteMeta(state.LabelVolumeBefore) + `( of service [\w.-]+)?`,
}, "|"))

// Unquoted removes a task's command and output from a text that otherwise keeps its details, such as an error in a
// node's own log. Of what follows the first match of quoting, only the causes are left.
func Unquoted(message string) string {
	at := quoting.FindStringIndex(message)
	if at == nil || at[1] == len(message) {
		return message
	}
	return message[:at[0]] + reason.WithCauses(message[at[0]:at[1]], message[at[1]:])
}
