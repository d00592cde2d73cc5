// Package health finds the problems of a swarm, from the lists of Docker's API and the statistics. `meshswarm status`,
// the dashboard and notifications all use it, so they report the same problems in the same words.
//
// Read fetches everything that the checks need from a manager (swarm.go); the rest has no IO and no state. The checks
// also work with the filtered objects that viewers get. To add one, write it in the file of its topic, and call it from
// problem.go. The dashboard and notifications get their texts through the allowlist (public.go): list the fields that a
// new check reads in agent/api/allowlist.
//
//	nodes     nodes.go, shortage.go (disk and memory), overload.go, boot.go, damaged.go, overlaps.go
//	services  services.go, runs.go (jobs and hooks), options.go, figures.go (refused clients, failing sites)
//	images    images.go, running_images.go
//	volumes   copies.go (replication), volumes.go, data.go
//	recovery  restored.go (what a swarm from a backup does not know)
//	sites     site_failures.go, certificates.go, records.go, web_keys.go, web_ports.go
//	webhooks  webhooks.go
package health
