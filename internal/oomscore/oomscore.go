// Package oomscore decides the order in which processes are killed when a machine runs out of memory: first the tasks
// of stacks that can sleep, then other containers, and the node last.
//
// A score is a value of oom_score_adj. The kernel kills the process that uses the most memory, after adding a
// thousandth of the machine's memory for each point. So the order holds unless a process exceeds another by the
// difference of their scores.
package oomscore

import (
	"os"
	"strconv"
	"strings"
)

// First is the highest score. It is for what can be started again at little cost.
const First = 1000

const (
	// containerLead is how far containers are above the node. It leaves most of the range between them and First,
	// because a database may use far more of a machine than the node does.
	containerLead = 300
	// helperLag is how far a helper is below its container, which is often the smaller of the two.
	helperLag = 50
)

// Node is the score of the node's own processes. An account's systemd gives its services 100 or 200.
type Node int

// Own returns the score of this process, or 0 if the system has none.
func Own() Node {
	data, _ := os.ReadFile("/proc/self/oom_score_adj")
	score, _ := strconv.Atoi(strings.TrimSpace(string(data)))
	return Node(score)
}

// Container returns the score of a container for which the user has chosen none.
func (n Node) Container() int { return min(First, max(0, int(n))+containerLead) }

// Helper returns the score of the shim or sandbox of a container with a score. The container goes first, so that its
// helper can report why. The helper goes before the node, unless the user has put the container behind that.
func (n Node) Helper(container int) int { return min(container, max(int(n), container-helperLag)) }

// Badness returns the number by which the kernel ranks a process that uses so many of a machine's bytes. It kills the
// highest.
func Badness(score int, used, total int64) int64 { return used + int64(score)*(total/1000) }
