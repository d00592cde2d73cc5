package reason

import (
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// FromText returns the message for a text that has no entry in a Table, with the reason that its words had. The whole
// text has MarkUnknown. It reads stored data: objects and the headers of snapshots that 0.1 to 0.4 have written.
//
// This file is frozen: a new message gets its code from its writer.
func FromText(text string) Message {
	if text == "" {
		return Message{}
	}
	m := Message{text: text, derived: true}
	words := text
	for _, note := range []Note{NoteFileLocks, NoteKeptVolume, NoteInTheWay} {
		if before, ok := strings.CutSuffix(text, note.Text()); ok {
			m.Note, words = note, strings.TrimSuffix(before, noteSeparator)
		}
	}
	for _, old := range oldTexts() {
		if !strings.HasPrefix(words, old.prefix) {
			continue
		}
		found := old.rest.FindStringSubmatch(words[len(old.prefix):])
		if found == nil {
			continue
		}
		m.Code = old.code
		if i := old.rest.SubexpIndex("id"); i > 0 {
			m.ID = found[i]
		}
		if i := old.rest.SubexpIndex("port"); i > 0 {
			port, _ := strconv.ParseUint(found[i], 10, 16)
			m.Port = uint16(port)
		}
		if i := old.rest.SubexpIndex("cause"); i > 0 && found[i] != "" {
			m.cause = len(found[i]) + len(text) - len(words)
		}
		break
	}
	return m
}

// oldText is a stored sentence. rest matches what follows its prefix, and may have the groups id, port
// and cause.
type oldText struct {
	code   Code
	prefix string
	rest   *regexp.Regexp
}

// oldTexts has the sentences in the order in which they are tried.
var oldTexts = sync.OnceValue(func() (all []oldText) {
	add := func(code Code, prefix, rest string) {
		all = append(all, oldText{code, prefix, regexp.MustCompile(`(?s)^` + rest)})
	}
	const check = `(?:.*?: the (?P<cause>health check exited with .*))?`

	add(Unreachable, "unreachable", `$`)
	add(NotServing, "does not listen on port ", `(?P<port>\d*)`)
	add(NotHealthyYet, "is not healthy yet", check)
	add(Step, "prepar", `(?:ing|ed)$`)

	add(Exited, "task: non-zero exit", `(?: \(-?\d+\))?$`)
	add(NeverHealthy, "task: non-zero exit",
		`.*?(?:: the (?P<cause>health check exited with .*it was not healthy once in .*)|it was not healthy once in )`)
	add(Killed, "task: non-zero exit", check)
	add(Interrupted, "its machine restarted", `$`)
	add(Interrupted, "it was stopped with its machine or its container engine", `$`)
	add(PreStopFailed, "pre_stop failed", ``)
	add(Severed, "its container engine does not answer: the container is cut off", ``)
	add(SiteUnserved, "a task does not listen on port ", `(?P<port>\d+), which its new site needs$`)

	add(HookRuns, "waiting for pre_start", `$`)
	const hookFailed, taskFailed = `failure of pre_start(?: task (?P<id>\w+))?.*`, `(?:.*? )??task (?P<id>\w+).*`
	for _, outcome := range []string{"update paused", "update rolled back", "rollback paused"} {
		add(HookFailed, outcome+" due to ", `(?P<cause>`+hookFailed+`)`)
		add(TaskFailed, outcome+" due to ", `(?P<cause>`+taskFailed+`)`)
		add("", outcome+" due to ", `(?P<cause>.*)`)
	}
	for _, kind := range []string{"secret ", "config "} {
		add(HookFailed, kind, `\S+ taken back due to `+hookFailed)
		add(TaskFailed, kind, `\S+ taken back due to `+taskFailed)
	}
	add(HookFailed, "failure of pre_start", `(?: task (?P<id>\w+))?`)
	add(TaskFailed, "failure or early termination of task ", `(?P<id>\w+)`)
	add(TaskFailed, "task ", `(?P<id>\w+), which was not running after `)

	add(NoStart, "no container can start there", ``)
	add(Cloned, "shares its identity with another machine", ``)

	add(BeforeRestore, "before the restore of ", `(?P<id>.*)`)
	add(BeforeChange, "before ", ``)

	// This one is also today's: Docker's stream of logs has no room for a table.
	add(LogsOutOfReach, "", `.*incomplete log stream.*(?:is not available|no session with the leader)`)
	return all
})
