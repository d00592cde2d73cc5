// Package health finds the problems of a swarm, from the lists of Docker's API and the statistics.
// `meshswarm status` and the dashboard show the same problems in the same words.
//
// The package has no IO and no state. It works with the reduced objects that viewers get.
package health
