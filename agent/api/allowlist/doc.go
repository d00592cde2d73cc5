// Package allowlist decides what may leave the swarm. A viewer's answers, the dashboard, notifications and the support
// bundle all pass through it, so a new field or label is hidden from all of them until it is listed here. A message
// needs no entry: its writer marks the private parts (state/reason).
//
// Start with answers.go, which lists the fields of each kind of object.
//
// List only names, numbers, states and times: nothing that a user may fill with a password, and nothing that a task
// prints. TestNoValueLeaves in integration/trust plants a secret in each key of a Compose file.
//
// The filter runs where the data leaves, and not where it is stored. It therefore also covers what was stored long ago.
// Filtering twice changes nothing. The package has no IO, and everything is safe for concurrent use.
package allowlist
