// Package nodes tests the life of a node: joining, stopping, resuming, leaving, and its memory.
package nodes
