// Package stats measures what tasks and nodes use, and keeps the last hours of it on each manager.
//
// Each node has a Sampler. It measures only when a manager asks, and answers with a Report: totals of its containers,
// of its data plane and of its machine. Each manager has a Collector, which asks all nodes through the mesh in rounds.
// It turns the differences between two reports into rates, adds them up for services and pairs of services, and appends
// them to histories of bounded size. Each manager collects independently, so a new leader has the same history as the
// old one, and nothing goes through raft. A manager starts with an empty history.
//
// A report is not trusted. The Collector limits its size, and takes from it only what is about that node: its tasks, as
// the store has them, and the traffic of their services and of published ports.
//
// A new metric of services, tasks or nodes takes these steps:
//
//	measure    count it in netstack/link_meter.go, or read it in kernel.go
//	report     add it to the Report in report.go
//	aggregate  compute its rate in node.go, and its sums in snapshot.go; history.go keeps the last hours
//	publish    agent/api/stats.go for the API, metrics.go for Prometheus
//	document   docs/reference/metrics.md; TestNamedMetricsExist checks that page
//
// sites.go, certificates.go and volumes.go have the metrics of those features. A metric about the node's own process
// belongs in the metrics.go of the package that measures it.
//
// What runs: a Sampler has no goroutine, and a LoadMeter, which measures for stacks that sleep, has one.
// Collector.Run has one for the rounds, one that counts restarts in the store's
// changes, one for the metrics address, and one for each request for a report (fetches.go). Readers get the immutable
// snapshot of the last round.
//
// The package does not count packets (netstack does), and stores nothing on disk.
package stats
