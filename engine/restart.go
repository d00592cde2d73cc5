package engine

import "github.com/docker/docker/api/types/container"

// wantsRestart reports whether a policy starts a container again that has ended with a code, after some restarts.
func wantsRestart(p container.RestartPolicy, code, restarts int) bool {
	switch p.Name {
	case container.RestartPolicyAlways, container.RestartPolicyUnlessStopped:
		return true
	case container.RestartPolicyOnFailure:
		return code != 0 && (p.MaximumRetryCount == 0 || restarts < p.MaximumRetryCount)
	}
	return false
}

// cancelRestart stops a container that waits for its restart, and reports whether it did.
func (l *lifecycle) cancelRestart(name string) bool {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()

	c, err := l.table.findLocked(name)
	if err != nil || !c.restarting {
		return false
	}
	c.restarting = false
	c.Stopped = true
	l.table.changeLocked(c)
	return true
}
