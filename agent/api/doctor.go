package api

import "context"

// Finding is the result of one of the checks of `meshswarm doctor`.
type Finding struct {
	Check string `json:"Check"`
	// State is FindingOK, FindingLimited or FindingBroken.
	State string `json:"State"`
	// Found is what the check found, and what that means for the node.
	Found string `json:"Found"`
	// Fix is a command, or a few words, that remove the restriction.
	Fix string `json:"Fix,omitempty"`
	// ForRoot is set if Fix is a shell command that needs sudo, and that `node add --sudo` may run.
	ForRoot bool `json:"ForRoot,omitempty"`
}

// The states of a Finding. What is limited works, with restrictions.
const (
	FindingOK      = "ok"
	FindingLimited = "limited"
	FindingBroken  = "broken"
)

// Doctor has a node, which may be "self", check its machine. That can take half a minute.
func (c Client) Doctor(ctx context.Context, node string) ([]Finding, error) {
	return Ask[[]Finding](ctx, c, RouteNodeDoctor.For(node))
}
