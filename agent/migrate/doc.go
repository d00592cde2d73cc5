// Package migrate brings what earlier releases have stored into today's form, so that other packages know only that.
//
// DataDir converts a node's files, before anything else opens them. Swarm converts objects in the store, and the leader
// calls it before its loops start. Objects are never converted while they are applied or decoded, because managers of
// the last release share the log, and must keep the same state.
//
// Each step is idempotent, can be interrupted, and writes only what the last release understands. Bytes that are never
// written again, such as log entries and snapshots in a bucket, are not converted: their readers know all forms.
package migrate
