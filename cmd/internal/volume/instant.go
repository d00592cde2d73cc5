package volume

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/usertime"
)

// idleTolerance is how much earlier the state may be without a warning. An idle database records its state every 10 s.
const idleTolerance = 12 * time.Second

func (c *snapshotChoice) timeFlag() cli.Flag {
	return flags.String(&c.time, "time", `Use PostgreSQL's WAL until this time, such as "2026-05-01 14:30:05", `+
		"or 10m for ten minutes ago")
}

// pastTime reads the value of --time. A time without a zone is local, like those that the commands print.
func pastTime(text string, now time.Time) (time.Time, error) {
	at, err := usertime.Parse(text, now)
	if err != nil {
		return at, fmt.Errorf("invalid value for --time: %w", err)
	}
	if at.After(now.Add(snapshot.TimeTolerance)) {
		return at, fmt.Errorf("--time %s is in the future: it is %s here", text, now.Format(zonedTime))
	}
	return at, nil
}

const zonedTime = time.DateTime + " MST"

// replays reports whether the flags ask for WAL on top of the snapshot, and up to which time; zero is its end.
func (c *snapshotChoice) replays() (_ bool, until time.Time, err error) {
	if c.time == "" {
		return c.explicitID() == "" && !c.asTaken, until, nil
	}
	until, err = pastTime(c.time, time.Now())
	return true, until, err
}

// furthest returns the latest point to which PostgreSQL's WAL can advance a snapshot, and the snapshot with only the
// nodes whose WAL reaches that point.
func furthest(s api.Snapshot) (api.Snapshot, snapshot.WALPoint) {
	var best snapshot.WALPoint
	for _, point := range s.Reach {
		if point.Index > best.Index {
			best = point
		}
	}
	hasLess := func(node string) bool { return s.Reach[node].Index < best.Index }
	s.Nodes = slices.DeleteFunc(slices.Clone(s.Nodes), hasLess)
	return s, best
}

// instantOf returns the time of the state that a snapshot restores together with its WAL.
func instantOf(s api.Snapshot) time.Time {
	_, point := furthest(s)
	return cmp.Or(point.Time, s.Time)
}

// latest returns the snapshot that restores the latest state. list holds a volume set's snapshots, newest first. If
// until is set, it returns the latest state up to that time, and an error if that state is much earlier.
func latest(list []api.Snapshot, until time.Time) (api.Snapshot, error) {
	all, oldest := list, list[len(list)-1]
	if !until.IsZero() {
		list = slices.DeleteFunc(slices.Clone(list), func(s api.Snapshot) bool { return s.Time.After(until) })
	}
	if len(list) == 0 {
		return oldest, fmt.Errorf("there is no snapshot from before %s: the oldest is from %s",
			until.Local().Format(zonedTime), oldest.Time.Local().Format(zonedTime))
	}
	best := list[0]
	for _, s := range list { // a keeper may have more WAL, but not the newest snapshot
		if _, point := furthest(s); s.Epoch == best.Epoch && point.Time.After(instantOf(best)) {
			best = s
		}
	}
	if at := instantOf(best); !until.IsZero() && until.Sub(at) > snapshot.TimeTolerance && !rests(all, best) {
		if !slices.ContainsFunc(all, hasPostgres) {
			return best, fmt.Errorf("%w. The last snapshot before that time is from %s: to restore it, use "+
				"--snapshot %s instead", errOnlySnapshots, at.Local().Format(zonedTime), best.ID)
		}
		return best, fmt.Errorf("there is no WAL for %s. The last state before that is from %s: to restore it, use "+
			"--time %s", until.Local().Format(zonedTime), at.Local().Format(zonedTime), timeAfter(at))
	}
	return best, nil
}

var errOnlySnapshots = errors.New("--time needs a PostgreSQL whose WAL is kept, and this volume has only snapshots")

// hasPostgres reports whether a snapshot is of a PostgreSQL whose set asks for WAL.
func hasPostgres(s api.Snapshot) bool {
	return s.Postgres != nil || s.WAL != nil || len(s.Reach) > 0
}

// rests reports whether one of a set's snapshots shows a stopped database, which the next snapshot has found unchanged.
func rests(list []api.Snapshot, s api.Snapshot) bool {
	i := slices.IndexFunc(list, func(o api.Snapshot) bool { return o.ID == s.ID })
	return i > 0 && s.RestsUntil(&list[i-1].Header)
}

// timeAfter returns a value for --time that includes an instant.
func timeAfter(at time.Time) string { return secondAfter(at).Local().Format(time.RFC3339) }

func secondAfter(at time.Time) time.Time { return at.Add(time.Second).Truncate(time.Second) }
