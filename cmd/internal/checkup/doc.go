// Package checkup is the part of `doctor` that needs no Linux: it has nodes check their own machines, checks the swarm
// from its list of nodes, and prints findings. The checks of a machine are in package doctor.
//
// Several nodes are asked at once. What a node answers is not trusted: each line gets its node's name from this side.
package checkup
