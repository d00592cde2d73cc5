package allowlist

import (
	"regexp"
	"strings"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Messages quote what must stay in the swarm: an engine names the command that it cannot start, the scheduler the
// constraint that no node meets, and a failed hook its output. Their writers mark those parts, and Shown leaves them
// out. Of another program's words, only the causes in causes.go are kept. A stored text without marks counts as another
// program's.

// Hidden ends a text of which a part is left out.
const Hidden = "(details are for admins)"

// Shown returns a message without its private parts. It ends with Hidden if any are left out.
func Shown(m reason.Message) string {
	var shown string
	hidden := false
	for part, mark := range m.Parts() {
		switch {
		case mark == reason.MarkPublic:
		case mark == reason.MarkPrivate && !strings.HasSuffix(shown, ": "):
			part = Hidden
		default:
			part = withCauses("", part)
		}
		if rest, isCut := strings.CutSuffix(part, Hidden); isCut {
			hidden = true
			part = strings.TrimSuffix(rest, " ")
			if part == "" {
				shown = withGap(shown)
			}
		}
		shown += part
	}
	if hidden {
		return strings.TrimSpace(shown + " " + Hidden)
	}
	return shown
}

// withGap ends a text before a part that is left out. A detail or an item of a list just disappears, and a part of a
// sentence becomes an ellipsis.
func withGap(text string) string {
	for _, separator := range []string{": ", ", ", "; "} {
		if before, ok := strings.CutSuffix(text, separator); ok {
			return before
		}
	}
	if text == "" {
		return ""
	}
	return text + "…"
}

// quoting matches the words after which a message quotes a task's command or its output.
var quoting = regexp.MustCompile(strings.Join([]string{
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
	return message[:at[0]] + withCauses(message[at[0]:at[1]], message[at[1]:])
}
