package state

import "fmt"

// cloneRefused begins the message of a node that is ready, and of which a clone has asked for a session.
const cloneRefused = "shares its identity with another machine"

// CloneRefused returns the message in the status of the node at addr, whose clone at another address was refused.
func CloneRefused(addr, other string) string {
	return fmt.Sprintf("%s: it runs at %s, and a copy at %s was refused: run `meshswarm leave --force` there, then "+
		"join again", cloneRefused, addr, other)
}
