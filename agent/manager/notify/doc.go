// Package notify posts the problems of a swarm to webhooks, when they begin and when they end.
//
// A Notifier runs on each manager. While the manager leads, it looks every few seconds for the same problems as
// `meshswarm status` (agent/api/health), and posts those that outlast the grace period. Instead of events, it sends the
// difference between the current problems and those already reported to a webhook. So no queue can grow, and a retried
// message describes the state at that time. What was reported is stored after each message, and a new leader continues
// from there. If a leader dies between sending and storing, the next one repeats the message.
//
// A message has only what agent/api/allowlist lets out of the swarm.
//
// A manager without a leader cannot store anything in the swarm. It reports that one problem in the same way, and
// records its report in a file.
//
// Start with notifier.go. ledger.go decides when a problem is due, without IO.
//
// A new type of webhook needs its name and check in state/webhook.go, its body in message.go, and its known
// refusals in post.go. The types are also listed in the help of --type (cmd/internal/notify/notify.go) and for the
// shell (cmd/internal/completion/complete_values.go).
//
// Concurrency: one goroutine owns all state. Each request runs in its own, so a stalled receiver delays no other.
package notify
