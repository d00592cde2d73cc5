package worker

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/secrets"
)

// ReadReleased reads the record of a stopped node's tasks.
func ReadReleased(dir string, s *secrets.Sealer) (map[string]swarm.TaskStatus, error) {
	return (&Worker{cfg: Config{Dir: dir, Sealer: s}}).loadRecord()
}
