// Package copies tests that real databases survive faults while their volumes are copied, moved and failed over, and
// measures what that costs. The service under test is the command in ledger.
//
// TestFaults kills, disconnects and stops nodes during replication, moves and failovers. It checks that PostgreSQL,
// SQLite and a memory-mapped file recover from every snapshot. TestOperations runs an operator's commands in random
// order, while a client checks each response. Both do only a few rounds by default. For more, run
// `make setup images engine`, and then:
//
//	go test ./integration/copies -run Faults -timeout 0 -v -args -rounds 100 -seed 2
//	go test ./integration/copies -run Operations -timeout 0 -v -args -operations 300 -seed 7
package copies
