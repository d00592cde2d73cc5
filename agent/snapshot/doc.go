// Package snapshot has the formats in which volumes travel and are kept. docs/reference/snapshot-format.md describes
// the bytes.
//
// A pass over some volumes is a stream of changes: entries in path order, each file followed by its changed blocks.
// Whatever takes such a stream is a Sink. An Encoder writes it to a pipe or file, and Decode reads and checks it.
// TarWriter and ReadTar convert it to and from tar archives.
//
// A Repository keeps the snapshots of one set of volumes. A snapshot is a Header, which names the blocks of a manifest,
// which names the blocks of the files. Blocks are identified by their SHA-256 and stored in packs. Nothing is ever
// changed in place, and the header is written last: a snapshot that is listed is complete. A Writer makes snapshots,
// Copy and Remote.Push transfer the blocks that another repository lacks, Restore turns one into a pass again, Extract
// takes some paths from that, and Prune removes what is no longer kept. OffSite is an encrypted directory or bucket
// with the repositories of any number of sets, and DataDir reads those of a node from another process.
//
//	streams, tar     stream.go, merge.go, tar_reader.go, tar_writer.go
//	repositories     repository.go, writer.go, restore.go, part.go; manifest.go, block.go, pack.go, index.go
//	reading blocks   pack_read.go, read_ahead.go; pack_index.go, pack_index_writer.go: off-site, a cache of the tables
//	retention        keep.go, keep_spans.go, prune.go; space.go: free disk space
//	wrong clocks     horizon.go
//	PostgreSQL's WAL wal.go, wal_store.go, wal_remote.go; overlay.go: laying it over a snapshot
//	spans of time    spans.go, wal_ends.go; wal_fill.go: closing their gaps
//	transfers        copy.go, remote.go
//	off-site stores  offsite.go, offsite_file.go, offsite_keys.go, s3.go; owner.go: which swarm may change one
//	lost objects     lost.go: whether an off-site store still has what was written
//	swarms' backups  backups.go, backups_time.go; images.go, images_store.go, images_layer.go
//	rehearsals       inspection.go: finding what an off-site store has lost of a set
//
// Memory does not depend on the number of files, except for an index of about 30 bytes for each stored block. While the
// indexes are large, the package lowers the garbage collector's percentage for the whole process. Readers of
// off-site stores share 64 MiB for the blocks that they read ahead, and each has up to 32 MiB of responses under way.
//
// The package neither reads nor writes volumes, decides nothing about nodes, and needs no Linux.
package snapshot
