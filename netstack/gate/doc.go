// Package gate counts the clients of services that may sleep, and makes them wait while a service cannot serve.
//
// A node has one Set, with a Gate for each such service. Sites, published ports and VIPs pass the gate before they
// choose a task. The Set reports which services are in use, and the leader decides from that when a stack sleeps and
// wakes up (sched/sleep).
//
// A client is counted in the same step in which it finds the gate open. So a report that is made after a gate was
// closed has every client that has passed it.
//
// A stack's own tasks are never counted. They wait only where the leader says so, at a second gate, so that they take
// no place from other clients.
package gate
