package deploy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

const (
	// LogTail is how many lines of a failed task's log LastLines needs.
	LogTail = "200"
	// MaxLogBytes limits what callers read of them.
	MaxLogBytes = 4 << 20

	shownLines = 10
)

var (
	// stackFrame matches a frame of a trace that begins with its cause, as in JavaScript, Java, .NET, Ruby and PHP.
	stackFrame = lazyregexp.New(`^\s+(at|from) \S|^#\d+ \S`)
	// headline matches the line of a trace that names the cause.
	headline = lazyregexp.New(`^([\w.$]*(Error|Exception)( \[\w+\])?|panic|fatal error): `)
)

// LastLines returns the few lines at the end of a log that best explain why its task has failed. A stack trace must
// not push its own cause out, so only its first frame is kept, and the last line that names a cause is always included.
func LastLines(log []string) []string {
	if len(log) <= shownLines {
		return log
	}
	lines := foldFrames(slices.DeleteFunc(slices.Clone(log), func(line string) bool {
		return strings.TrimSpace(line) == ""
	}))
	first := max(0, len(lines)-shownLines)
	for i, line := range slices.Backward(lines) {
		switch {
		case !headline.MatchString(line):
		case i >= first:
			return lines[first:]
		case i == first-1:
			return lines[i:]
		default:
			return append([]string{line, "..."}, lines[first:]...)
		}
	}
	return lines[first:]
}

// foldFrames replaces all but the first of three or more consecutive stack frames with their number.
func foldFrames(lines []string) (folded []string) {
	for len(lines) > 0 {
		frames := 0
		for frames < len(lines) && stackFrame.MatchString(lines[frames]) {
			frames++
		}
		folded = append(folded, lines[0])
		if frames < 3 {
			lines = lines[1:]
			continue
		}
		folded = append(folded, fmt.Sprintf("    ... %d more frames", frames-1))
		lines = lines[frames:]
	}
	return folded
}
