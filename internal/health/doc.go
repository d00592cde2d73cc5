// Package health finds the problems of a swarm, from the lists of Docker's API and the statistics.
// `meshswarm status`, the dashboard and notifications have the same problems in the same words.
//
// Read asks a manager for all that problems are found in; the rest has no IO and no state. The package works with the
// reduced objects that viewers get.
package health
