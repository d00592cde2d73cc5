// Package copies tests that real databases survive faults while their volumes are copied, moved and failed over, and
// measures what that costs. The service under test is the command in ledger.
package copies
