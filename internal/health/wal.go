package health

import "github.com/meshswarm/meshswarm/raft/state"

// wal reports why a PostgreSQL volume is protected only by snapshots, without its write-ahead log (WAL). That is a
// warning if a label explicitly asks for the WAL.
func (c *setCheck) wal() {
	if c.Status.NoWAL == "" || c.Policy.WAL == state.WALOff {
		return
	}
	severity := Info
	if c.Policy.WAL == state.WALOn {
		severity = Warning
	}
	c.add(severity, "wal", "meshswarm volume snapshots "+c.Volumes[0],
		"is copied only by snapshots, without PostgreSQL's WAL in between: %s", c.Status.NoWAL)
}
