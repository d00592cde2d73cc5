package allowlist

import (
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Messages quote what must stay in the swarm: an engine names the command that it cannot start, the scheduler the
// constraint that no node meets, and a failed hook its output. So a message is kept only as far as it consists of known
// phrases. A phrase that is reworded elsewhere is hidden until it is reworded in phrases.go.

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

// Text returns the known beginning of a message and, if there is more, the known causes in the rest and Hidden.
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

// withCauses returns start, which may be empty, and what stands for the hidden rest.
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

// Unquoted is for a message that otherwise keeps its details, such as an error in a node's own log. If it contains the
// failure of a task's command, health check or hook, that and the rest pass through Text.
func Unquoted(message string) string {
	first := len(message)
	for _, phrase := range quoting {
		if at := strings.Index(message[:first], phrase); at >= 0 {
			first = at
		}
	}
	return message[:first] + Text(message[first:])
}
