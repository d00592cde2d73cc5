package node

import (
	"context"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// pathsFrom returns how a node reaches the one with an ID, or without it all others, by their IDs.
func pathsFrom(ctx context.Context, node *client.Client, id string) (map[string]string, error) {
	peers, err := ownapi.New(node).Peers(ctx, ownapi.ProbeOptions{Node: id})
	if err != nil {
		return nil, err
	}
	ways := make(map[string]string, len(peers))
	for _, p := range peers {
		ways[p.ID] = PathTo(p)
	}
	return ways, nil
}

// PathTo says how a peer is reached: "direct", "through MANAGER", "none" or "down".
func PathTo(p ownapi.PeerProbe) string {
	switch {
	case p.Err != "" && p.Down:
		return "down"
	case p.Err != "":
		return "none"
	case p.Relay != "":
		return "through " + p.Relay
	}
	return "direct"
}
