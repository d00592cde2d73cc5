// Package volumes tests that tasks find their data: local volumes, cluster volumes, a database.
//
// TestManual runs the code blocks of the guides on volumes, replication, backups and recovery, and of
// docs/reference/volumes.md. It finds them by heading, and fails if a block is run by no test. Other tests run single
// blocks of docs/guides/recovery.md and docs/guides/backups.md with lab.RunDocumented.
//
// TestVerify damages each kind of object in a bucket, and expects `backup --verify` to name it. In CI, the tutorial's
// lab has a rehearsal that passes.
//
//	make engine && go test ./integration/volumes -run TestManual -v
package volumes
