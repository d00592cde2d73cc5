// Package nodes tests the life of a node: joining, stopping, resuming, leaving, and its memory. Its benchmarks measure
// idle nodes, and nodes on small or starved machines.
package nodes
