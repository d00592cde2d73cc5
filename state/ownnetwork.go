package state

import "github.com/docker/docker/api/types/swarm"

// Every node's engine has three networks of its own, which are not in the store: host, bridge and none. A service that
// uses one of them is in no network of the swarm. Their names are their IDs.

// OwnNetwork reports whether a name or ID is that of a network which each engine has for itself.
func OwnNetwork(id string) bool {
	return id == "host" || id == "bridge" || id == "none"
}

// OwnNetworkOf returns the engine's own network that a spec's tasks use; "" for tasks in the swarm's networks.
func OwnNetworkOf(spec *swarm.TaskSpec) string {
	for _, a := range spec.Networks {
		if OwnNetwork(a.Target) {
			return a.Target
		}
	}
	return ""
}

// UnfilteredNetwork returns the network of a spec's tasks if their packets do not pass through the data plane, or "".
func UnfilteredNetwork(spec *swarm.TaskSpec) string {
	if own := OwnNetworkOf(spec); own != "none" {
		return own
	}
	return ""
}

// Attachments lists the swarm's networks that a task template names, each once.
func Attachments(spec swarm.TaskSpec) []swarm.NetworkAttachmentConfig {
	seen := map[string]struct{}{}
	var out []swarm.NetworkAttachmentConfig
	for _, a := range spec.Networks {
		if _, dup := seen[a.Target]; dup || a.Target == "" || OwnNetwork(a.Target) {
			continue
		}
		seen[a.Target] = struct{}{}
		out = append(out, a)
	}
	return out
}
