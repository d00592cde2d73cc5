package allowlist

import (
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/reason"
)

// LogAttr is the slog.HandlerOptions.ReplaceAttr of a node's log. It keeps a task's command and its output out of the
// log, whichever component logs their failure.
func LogAttr(_ []string, a slog.Attr) slog.Attr {
	if a.Key != "err" {
		return a
	}
	return slog.String(a.Key, Unquoted(a.Value.String()))
}

// logKeys are the attributes that are kept, because their values are names, numbers and addresses.
var logKeys = strings.Fields(`time level component node service task slot network peer addr port term state attempt dur
	version from to role image volume volumes set snapshot epoch host site webhook container runtime plugin count size
	index connections method status bytes`)

// plainComponents know nothing of services but their addresses and ports, so their records are kept whole.
var plainComponents = []string{"raft", "mesh", "netstack", "rpc", "notify"}

var (
	recordStart = lazyregexp.New(`^time=[0-9]\S* level=(DEBUG|INFO|WARN|ERROR) msg=`)
	attrKey     = lazyregexp.New(`^[\w.-]+=`)
	plainWords  = lazyregexp.New(`^[a-zA-Z' ]*$`)

	// The lines of a crash. A call is followed by its source line, and its arguments may be data.
	crashReason = lazyregexp.New(`^(panic|fatal error|SIG[A-Z]+): `)
	goroutine   = lazyregexp.New(`^goroutine [0-9]+ (\w+=\w+ )*\[[\w ,.()]+\]:$`)
	call        = lazyregexp.New(`^(created by )?[\w./%-]+(\(\*?[\w.\[\]]+\))?[\w.\[\]-]*`)
	sourceLine  = lazyregexp.New(`^\t\S+\.(go|s):[0-9]+`)
)

// Log returns the listed part of a node's log, whichever version has written it: the records with their messages and
// listed attributes, and the stacks of crashes. Its first line may be incomplete.
func Log(log string) string {
	var kept []string
	lines, texts := strings.Split(log, "\n"), newFilter()
	for i, line := range lines {
		beforeSource := i+1 < len(lines) && sourceLine.MatchString(lines[i+1])
		switch {
		case recordStart.MatchString(line):
			line = texts.reduceRecord(parseRecord(line))
		case line == "" || goroutine.MatchString(line):
		case sourceLine.MatchString(line):
			line = sourceLine.FindString(line)
		case crashReason.MatchString(line):
			line = reason.WithCauses(crashReason.FindStringSubmatch(line)[1], line)
		case beforeSource:
			line = call.FindString(line)
		default:
			line = reason.WithCauses("", line)
		}
		if line != reason.Hidden || len(kept) == 0 || kept[len(kept)-1] != reason.Hidden {
			kept = append(kept, line)
		}
	}
	return strings.Join(kept, "\n")
}

// attr is an attribute of a record, without the quotes of its value.
type attr struct{ key, value string }

// parseRecord returns the attributes of a line of slog.TextHandler, as far as they are intact.
func parseRecord(line string) (record []attr) {
	for attrKey.MatchString(line) {
		key, rest, _ := strings.Cut(line, "=")
		value, _, _ := strings.Cut(rest, " ")
		length := len(value)
		if strings.HasPrefix(rest, `"`) {
			quoted, err := strconv.QuotedPrefix(rest)
			if err != nil {
				break
			}
			value, _ = strconv.Unquote(quoted)
			length = len(quoted)
		}
		record = append(record, attr{key, value})
		line = strings.TrimPrefix(rest[length:], " ")
	}
	return record
}

func (texts *filter) reduceRecord(record []attr) string {
	last := map[string]string{}
	for _, a := range record {
		last[a.key] = a.value
	}
	debug := last["level"] == slog.LevelDebug.String()
	whole := !debug && slices.Contains(plainComponents, last["component"])
	filtered := last[reason.LogFiltered.Key] == "true"
	// Stored lines from before reason.LogFiltered have a task's whole message, which may quote its output.
	rawTaskStatus := !filtered && last["task"] != "" && strings.HasPrefix(last["msg"], "task ")
	var words []string
	for _, a := range record {
		switch {
		case whole || slices.Contains(logKeys, a.key):
			a.value = withoutLogin(a.value)
		case filtered && slices.Contains([]string{"msg", "err", reason.LogFiltered.Key}, a.key):
		case a.key == "err":
			a.value = reason.Shown(reason.Foreign(a.value))
		case a.key != "msg":
			a.value = "***"
		case rawTaskStatus:
			a.value = "task " + texts.reduceMessage(strings.TrimPrefix(a.value, "task "))
		case debug && !plainWords.MatchString(a.value): // libraries log at that level, with values in their messages
			a.value = reason.WithCauses("", a.value)
		}
		if quoted := strconv.Quote(a.value); quoted[1:len(quoted)-1] != a.value || strings.Contains(a.value, " ") {
			a.value = quoted
		}
		words = append(words, a.key+"="+a.value)
	}
	return strings.Join(words, " ")
}
