// Package volumes tests that tasks find their data: local volumes, cluster volumes, a database.
//
// TestManual runs the code blocks of the guides and reference pages on volumes, replication, backups and recovery. It
// finds them by heading, and fails if a block is run by no test. Other tests run single blocks on recovery and backups
// with lab.RunDocumented. TestRecipes runs those of docs/reference/databases.md.
//
// TestVerify damages each kind of object in a bucket, and expects `backup --verify` to name it. In CI, the tutorial's
// lab has a rehearsal that passes.
//
//	make engine && go test ./integration/volumes -run TestManual -v
package volumes
