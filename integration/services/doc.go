// Package services tests the lives of services and tasks: modes, updates, placement, containers and nodes that die.
package services
