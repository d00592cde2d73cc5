// Package pgwal reads the write-ahead log of a running PostgreSQL from its data directory, without a connection to it.
//
// A crash-consistent copy of the directory, together with the WAL that was written afterward, is a state that
// PostgreSQL's ordinary crash recovery replays. A Reader returns that WAL as it grows: only whole records whose
// checksums match, and without a gap. It ends at the next start or stop of the server, and at anything that a replay
// could not repeat. It knows versions 12 to 19, on little-endian machines.
//
// The formats are those of pg_control.h, xlog_internal.h, xlogrecord.h and dbcommands_xlog.h in PostgreSQL's source.
package pgwal
