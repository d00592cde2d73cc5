// Package health finds the problems of a swarm, from the lists of Docker's API and the statistics. `meshswarm status`,
// the dashboard and notifications all use it, so they report the same problems in the same words. losses.go
// says what the loss of all machines would cost.
//
// Read fetches everything that the checks need from a manager (swarm.go); the rest has no IO and no state. The checks
// also work with the filtered objects that viewers get. To add one, write it in the file of its topic, give its
// problem a code (code.go), and call it from problem.go. The dashboard and notifications get their texts through the
// allowlist (public.go): list the fields that a new check reads in agent/api/allowlist.
package health
