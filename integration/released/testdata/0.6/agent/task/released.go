package task

import "github.com/docker/docker/api/types/swarm"

// ReadReleased reads the record of a stopped node's tasks.
func ReadReleased(dir string, s Sealer) (map[string]swarm.TaskStatus, error) {
	return (&Worker{cfg: Config{Dir: dir, Sealer: s}}).loadRecord()
}
