package health

import (
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// wal reports why a PostgreSQL volume is protected only by snapshots, without its write-ahead log (WAL).
func (c *setCheck) wal() {
	if c.Status.NoWAL == "" || c.Policy.WAL == state.WALOff {
		return
	}
	severity := Warning
	if c.BackupOnly && c.Reasons.Of(c.Status.NoWAL).Code == reason.OtherData {
		severity = Info // nobody has asked for more than a backup
	}
	c.add(severity, "wal", "meshswarm volume snapshots "+c.Ref(),
		"is copied only by snapshots, without PostgreSQL's WAL in between: %s", c.Status.NoWAL)
}

// migration reports a failover to a copy from before the end of the last pre_start hooks. Nothing runs them again.
func (c *setCheck) migration() {
	last, m := c.Last, c.Migration
	if last == nil || last.Kind != state.ChangeFailover || last.Err != "" || last.Final {
		return
	}
	wentBack := last.Taken.Before(m.Ended) && m.Ended.Before(last.Since)
	if !wentBack || c.age(last.Since) > changeNamed {
		return
	}
	c.add(Warning, "migration", "meshswarm run "+m.Service+" COMMAND",
		"may lack a migration: its %s went back to %s before the pre_start hooks of service %s ended; run their "+
			"commands again", last.Name(), max(m.Ended.Sub(last.Taken).Round(time.Second), time.Second), m.Service)
}
