// Package faults tests that `meshswarm status` never calls a broken swarm healthy. Each row of its table makes a fault
// in a swarm, and names the cause and the remedy that the command must print. A topic adds its rows in its own file.
package faults
