// Package snapshot has the formats in which volumes travel and are kept. docs/snapshot-format.md describes the bytes.
//
// A pass over some volumes is a stream of changes: entries in path order, each file followed by its changed blocks.
// Whatever takes such a stream is a Sink. An Encoder writes it to a pipe or file, and Decode reads and checks it.
//
// The package neither reads nor writes volumes, decides nothing about nodes, and needs no Linux.
package snapshot
