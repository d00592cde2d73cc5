package allowlist

import (
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Messages quote what must stay in the swarm: an engine names the command that it cannot start, the scheduler the
// constraint that no node meets, and a failed hook its output. Their writers mark those parts, and Shown leaves them
// out. A text without marks is kept only as far as it consists of the phrases in phrases.go.

// Hidden ends a text of which a part is left out.
const Hidden = "(details are for admins)"

// maxCauses limits the causes that are taken from the hidden part of a message.
const maxCauses = 3

// alternatives turns a list of phrases.go into a regular expression.
func alternatives(list string) string {
	expand := strings.NewReplacer("\n", "|", "#", `[0-9][0-9.hms]*`, "@", `[\w][\w.:/@-]*`, "%", `/[\w./-]*`)
	return "(?:" + expand.Replace(strings.TrimSpace(list)) + ")"
}

// known matches the phrases at the beginning of a text, and knownCause a cause anywhere. They are compiled at their
// first use.
var (
	known = sync.OnceValue(func() *regexp.Regexp {
		const end = `\)*(?:[:;,.] | \(| |$)`
		re := regexp.MustCompile(`^(?:` + alternatives(openings) + end + `)*(?:` + alternatives(phrases) + end + `)*`)
		re.Longest()
		return re
	})
	knownCause = sync.OnceValue(func() *regexp.Regexp {
		re := regexp.MustCompile(`\b` + alternatives(causes) + `\b`)
		re.Longest()
		return re
	})
)

// Shown returns a message without its private parts. It ends with Hidden if any are left out.
func Shown(m reason.Message) string {
	var shown string
	hidden := false
	for part, mark := range m.Parts() {
		switch {
		case mark == reason.MarkUnknown:
			part = Text(part)
		case mark != reason.MarkPublic && strings.HasSuffix(shown, ": "):
			part = withCauses("", part)
		case mark != reason.MarkPublic:
			part = Hidden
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

// Text is Shown for a text without marks. It returns the known beginning and, if there is more, the known causes in the
// rest and Hidden.
func Text(message string) string {
	if message == "" {
		return ""
	}
	start := known().FindString(message)
	if start == message {
		return message
	}
	rest := message[len(start):]
	start = strings.TrimRight(start, ":;,.( ")
	start += strings.Repeat(")", max(0, strings.Count(start, "(")-strings.Count(start, ")")))
	return withCauses(start, rest)
}

// withCauses returns start, which may be empty, followed by the known causes that occur in rest, and Hidden.
func withCauses(start, rest string) string {
	var found []string
	for _, cause := range knownCause().FindAllString(rest, -1) {
		if len(found) < maxCauses && !slices.Contains(found, cause) {
			found = append(found, cause)
		}
	}
	if start != "" {
		found = slices.Insert(found, 0, start)
	}
	return strings.TrimSpace(strings.Join(found, ": ") + " " + Hidden)
}

// quoting are the phrases after which a message quotes a task's command or its output.
var quoting = []string{
	"create container", "start container", "dockerexec: unhealthy container", state.NotHealthyYet,
	"post_start failed", state.PreStopFailed, "the command " + state.LabelVolumeBefore,
}

// Unquoted removes a task's command and output from a message that otherwise keeps its details, such as an error in a
// node's own log. Everything from the first phrase in quoting onwards passes through Text.
func Unquoted(message string) string {
	first := len(message)
	for _, phrase := range quoting {
		if at := strings.Index(message[:first], phrase); at >= 0 {
			first = at
		}
	}
	return message[:first] + Text(message[first:])
}
