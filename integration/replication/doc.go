// Package replication tests that real databases survive faults while their volumes are copied, moved and failed over,
// and measures what that costs. The service under test is the command in ledger.
//
// TestFaults kills, disconnects and stops nodes during replication, moves and failovers. It checks that PostgreSQL,
// SQLite and a memory-mapped file recover from every snapshot. TestOperations runs an operator's commands in random
// order, while a client checks each response.
//
// Each has a second part for PostgreSQL with its WAL. There, a recovery has to pass pg_amcheck, and has to have a
// prefix of the ledger (rows) that includes a row which its snapshot lacks (mark). -postgres chooses Debian's
// PostgreSQL, or conda-forge's newest in the directories of the official image of version 18.
//
// All do only a few rounds by default. For more, run `make setup images engine`, and then:
//
//	go run ./integration/internal/images/load meshswarm-example/postgres-newest:1
//	go test ./integration/replication -run Faults/snapshots -timeout 0 -v -args -rounds 100 -seed 2
//	go test ./integration/replication -run Faults/WAL -timeout 0 -v -args -postgres debian,newest -swarms 2 -faults 25
//	go test ./integration/replication -run Operations -timeout 0 -v -args -operations 300 -seed 7
//	go test ./integration/replication -run - -bench WAL -benchtime 5x -timeout 0 -v -args -duration 1h
package replication
