package stack

import (
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// longWait is how long a service has to wait for the same thing before a log says what that is.
const longWait = 15 * time.Second

// progressLog chooses the lines of progress for an output that cannot be redrawn, such as a CI job's log: the outcome
// of each service, and what it waits for if that takes long. It has the newest line of each service, by name.
type progressLog map[string]*logLine

type logLine struct {
	text      string
	since     time.Time
	isPrinted bool
}

// isDue reports whether to print a service's state now, and notes that it is printed.
func (l progressLog) isDue(s api.ServiceProgress, now time.Time) bool {
	line := l[s.Name]
	if line == nil || line.text != s.Text {
		line = &logLine{text: s.Text, since: now}
		l[s.Name] = line
	}

	isWorthALine := s.Ready || now.Sub(line.since) >= longWait
	if line.isPrinted || !isWorthALine {
		return false
	}

	line.isPrinted = true
	return true
}
