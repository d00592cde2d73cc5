package health

import (
	"fmt"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// rehearsalProblems reports a `backup --verify` that has failed, is overdue, or could not start a database.
func rehearsalProblems(v state.Verification, now time.Time) []Problem {
	p := Problem{
		Severity: Warning, Kind: KindSwarm, Topic: "backup rehearsal", Command: "meshswarm backup --verify",
		Code: CodeRehearsal,
	}
	ago := func(t time.Time) time.Duration { return max(now.Sub(t), 0).Round(time.Minute) }
	grace := min(v.Every, 6*time.Hour) + 2*v.Took
	switch {
	case v.Err != "":
		p.Text = fmt.Sprintf("may not be recoverable, because the rehearsal of %s has failed for %s; %s, and "+
			"rehearse again", v.Last.UTC().Format("2006-01-02 15:04 MST"), v.Err, v.Remedy)
	case v.Every > 0 && now.Sub(v.Due) > grace:
		p.Text = fmt.Sprintf("is %s late with the rehearsal of its recovery, because the swarm was down, its leader "+
			"keeps changing, or its store is slow: run a rehearsal by hand to see where it stops", ago(v.Due))
	case v.Unstarted != "":
		p.Severity = Info
		p.Text = "has read a database in its last rehearsal, but has not seen it start: " + v.Unstarted
	default:
		return nil
	}
	return []Problem{p}
}
