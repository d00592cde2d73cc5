package reason

import (
	"log/slog"
	"strings"
)

// Messages quote what must stay in the swarm: an engine names the command that it cannot start, the scheduler the
// constraint that no node meets, and a failed hook its output. Their writers mark those parts, and Shown leaves them
// out. Of another program's words, only the causes in causes.go are kept. A stored text without marks counts as another
// program's.

// Hidden ends a text of which a part is left out.
const Hidden = "(details are for admins)"

// LogFiltered is the attribute of a record whose message and error have no private parts, so that a support
// bundle keeps them.
var LogFiltered = slog.Bool("filtered", true)

// Shown returns a message without its private parts. It ends with Hidden if any are left out.
func Shown(m Message) string {
	var shown string
	hidden := false
	for part, mark := range m.Parts() {
		switch {
		case mark == MarkPublic:
		case mark == MarkPrivate && !strings.HasSuffix(shown, ": "):
			part = Hidden
		default:
			part = WithCauses("", part)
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
