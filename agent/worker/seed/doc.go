// Package seed manages volumes that start with files. Those files, the seed, come from an image or from the checkout
// of a Compose project.
//
// A node records what it has put into such a volume, so it can tell whether a task has changed it. An unchanged volume
// holds no data. Each seed then gets its own engine volume, a version of the volume, and old and new tasks can run side
// by side. Once a task has changed a version, all later tasks get that one, and a new seed is merged into it. A version
// that a task changes after its successor has started with another one is kept as a fork.
//
// This package calls no engine; agent/worker/executor does that, and locks a volume while it works on its versions.
//
// Start with versions.go, which decides which version a task gets, and update.go, which merges a seed into a volume.
// Package projectfiles defines the list of a seed's files.
package seed
