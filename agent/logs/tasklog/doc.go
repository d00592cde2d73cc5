// Package tasklog copies the output of a node's tasks from the container engine into the node's logstore.Store, and
// searches both.
//
// The engine stays the only one on a task's write path. The Collector reads what is new through Docker's API, which
// every engine has: the more often the more a task writes, when the task has ended, and before its container is
// removed. A container's series in the Store has the position up to which it was copied. Each read, for a copy or for a
// search, continues at that position, so no line is lost or repeated, whenever the agent or the machine stops. If the
// engine has dropped lines meanwhile, a gap takes their place.
//
// What a log belongs to is recorded in a label of its container, because the task may be forgotten before its log is
// copied. The output of one-off commands is neither copied nor searched, and what log drivers add to lines is not read.
//
// Run copies one log at a time. Searches and BeforeRemoval run in their callers' goroutines.
//
// Start with collector.go, which decides when logs are copied.
package tasklog
