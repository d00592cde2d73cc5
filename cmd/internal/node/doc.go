// Package node has the commands for the nodes of a swarm. `node add` is in package enroll.
//
// Files are named after their command. node.go has `node ls`, and paths.go has `doctor network`.
package node
