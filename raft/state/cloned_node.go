package state

import (
	"fmt"

	"github.com/meshswarm/meshswarm/internal/reason"
)

// cloneRefused begins the message of a node that is ready, and of which a clone has asked for a session.
const cloneRefused = "shares its identity with another machine"

// CopyRefused returns the message in the status of the node at addr, whose clone at another address was refused.
func CopyRefused(addr, other string) string {
	return fmt.Sprintf("%s: it runs at %s, and a copy at %s was refused: run `meshswarm leave --force` there, then "+
		"join again", cloneRefused, addr, other)
}

// HasCopy reports whether the message in a node's status is from CopyRefused. It knows only the texts of released
// versions.
func HasCopy(message string) bool { return reason.FromText(message).Code == reason.Cloned }
