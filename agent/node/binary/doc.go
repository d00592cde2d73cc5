// Package binary manages the files of a node's own binary: the running one, the installed one that the next start will
// run, and those that an upgrade has delivered.
//
// A binary is identified by its SHA-256. Receive stores one in the data directory if its checksum is as announced.
// Stage puts it beside the installed binary, so that a rename can install it, and runs it once to see whether it can
// take over. Inspect reports in advance what would prevent that: a package that owns the file, a directory that belongs
// to another account, or capabilities that the new file would lack.
//
// The package starts no agent and installs nothing: agent/node/parent does, once the new agent is healthy. A Store is
// safe for concurrent use, and has no goroutines.
package binary
