package status

import (
	"fmt"
	"io"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
)

// statusBackups returns what the loss of all machines would cost, sorted by volume.
func statusBackups(nodes []swarm.Node, stats api.Stats, now time.Time) []health.Backup {
	backups := health.Backups(nodes, stats, now)
	sortNaturally(backups, func(b health.Backup) string { return b.Volumes[0] + " " + b.Node })
	return backups
}

func printBackups(table io.Writer, backups []health.Backup) {
	if len(backups) == 0 {
		return
	}

	fmt.Fprintln(table, "\nVOLUMES\tOFF-SITE UPLOADS\tLOSING ALL MACHINES NOW COSTS")
	var hasWAL, hasSlower bool
	for _, b := range backups {
		printCells(table, b.Name(), b.UploadsText(), b.LossText())
		hasWAL = hasWAL || b.WAL
		hasSlower = hasSlower || b.LagsBehindWAL()
	}

	if hasWAL && hasSlower {
		fmt.Fprintln(table, "A recovered database may refer to files that an older volume lacks: `outside-every` in "+
			"x-copies uploads more often.")
	}
}
