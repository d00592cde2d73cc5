// Package durable replaces files so that they are whole after a crash: a reader finds either the old or the new
// content, and when a call has returned without an error, the new content survives a power failure.
//
// For that, the content goes to a temporary file in the same directory, which is synced and renamed; then the directory
// is synced, too. Without the last step the rename itself may be lost. Libraries such as google/renameio and
// moby/sys/atomicwriter leave it out.
//
// The temporary file of NAME is called .NAME.* and has mode 0600. It is removed after an error, but a crash leaves it
// behind. Where such a copy must not stay (the node's private key), its owner removes it at the next start.
//
// SyncFileSystems is for files that other programs have written.
package durable
