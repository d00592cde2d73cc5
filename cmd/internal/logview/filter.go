// Package logview has what the commands that search logs share: their flags, natural times, and the printing of a
// manager's answer, which goes on through another manager if that one is lost. Each command decides how a line looks.
package logview

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/usertime"
)

// Filter holds the flags that choose lines.
type Filter struct {
	Since, Until, Grep string
	// Tail is a number or "all". Its value before Flags is the default.
	Tail               string
	IgnoreCase, Follow bool
}

// The descriptions of --since and --until.
const (
	SinceUsage = `Start at a time ("yesterday", "14:30", "2026-05-01 12:00") or an age ("10m", "2d")`
	UntilUsage = `End at a time ("today", "14:30", "2026-05-01 12:00") or an age ("10m", "2d")`
)

// Flags declares the flags.
func (f *Filter) Flags() []cli.Flag {
	f.Tail = cmp.Or(f.Tail, "all")
	return []cli.Flag{
		flags.Bool(&f.Follow, "follow,f", "Keep printing new lines"),
		flags.String(&f.Grep, "grep", "Print only the lines that contain this text"),
		flags.Bool(&f.IgnoreCase, "ignore-case,i", "Let --grep match upper and lower case"),
		flags.String(&f.Since, "since", SinceUsage),
		flags.String(&f.Tail, "tail,n", "Number of lines to print from the end of the log"),
		flags.String(&f.Until, "until", UntilUsage),
	}
}

// Query returns the query of the flags, with times relative to now and in its time zone.
func (f *Filter) Query(now time.Time) (q logs.Query, err error) {
	q = logs.Query{Grep: f.Grep, IgnoreCase: f.IgnoreCase, Follow: f.Follow}
	if q.Since, err = usertime.Parse(f.Since, now); err != nil {
		return q, fmt.Errorf("invalid value for --since: %w", err)
	}
	if q.Until, err = usertime.Parse(f.Until, now); err != nil {
		return q, fmt.Errorf("invalid value for --until: %w", err)
	}
	// In the morning, "23:00" means last night to a user. With --follow, the command waits for that time.
	if usertime.IsTimeOfDay(f.Since) && q.Since.After(now) && !f.Follow {
		return q, fmt.Errorf(`--since %s is later today: for the day before, write --since "yesterday %s"`, f.Since,
			strings.TrimPrefix(f.Since, "today "))
	}
	if usertime.IsDay(f.Until) && !q.Until.After(q.Since) {
		return q, fmt.Errorf("--until %s is the midnight at which that day begins, which is not after --since: for "+
			"all of yesterday, write --since yesterday --until today", f.Until)
	}
	if len(f.Grep) > logs.MaxGrep || strings.Contains(f.Grep, "\n") {
		return q, fmt.Errorf("invalid value for --grep: write one line of at most %d bytes", logs.MaxGrep)
	}
	if f.Tail == "" || f.Tail == "all" {
		return q, nil
	}
	n, err := strconv.Atoi(f.Tail)
	if err != nil || n < 0 {
		return q, fmt.Errorf(`invalid value for --tail: write a number of lines or "all", not %q`, f.Tail)
	}
	q.Tail = &n
	return q, nil
}
